#!/usr/bin/env bash
# Starts the deployment $1 and checks it. scripts/packaging/compose-check runs this in new namespaces, which
# stand for the Docker host and take every process and interface with them when it exits.
set -Eeuo pipefail
deployment=$1
unset "${!HIGHWATER@}" http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
export PATH=$BIN:$PATH HIGHWATER_CLI_CONFIG=$WORK/cli.toml
cd "$WORK"
trap 'rm -rf "$WORK"/node?' EXIT
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR

address() { echo "10.78.0.$((10 + ${1#node}))"; }

make_network() {
    mount -t tmpfs tmpfs /run
    ip link set lo up
    ip link add bridge0 type bridge
    ip addr add 10.78.0.1/24 dev bridge0
    ip link set bridge0 up
}

plug_in() {
    ip netns add "$1"
    ip link add "to-$1" type veth peer name eth0 netns "$1"
    ip link set "to-$1" master bridge0 up
    in_network "$1" ip addr add "$(address "$1")/24" dev eth0
    in_network "$1" ip link set eth0 up
    in_network "$1" ip link set lo up
}

in_network() { nsenter "--net=/run/netns/$1" "${@:2}"; }

make_root() {
    local file node
    mkdir -p "$1"/{etc,usr/local/bin,var/lib/highwater}
    for file in "$BIN"/{broker,broker-cli}; do
        ln "$file" "$1/usr/local/bin" 2>/dev/null || cp "$file" "$1/usr/local/bin"
    done
    for file in $(ldd "$BIN"/{broker,broker-cli} | grep -o '/[^ ]* (' | tr -d ' (' | sort -u); do
        install -D "$file" "$1$file"
    done
    # The loader needs its cache for libraries outside the default folders, such as a newer GCC's.
    [ ! -f /etc/ld.so.cache ] || cp /etc/ld.so.cache "$1/etc"
    echo '127.0.0.1 localhost' >"$1/etc/hosts"
    for node in node{1,2,3}; do echo "$(address "$node") $node"; done >>"$1/etc/hosts"
    [ "$deployment" != secure ] || cp -R certs "$1"
}

in_container() {
    local environment
    mapfile -t environment <"$deployment-$1.env"
    in_network "$1" env -i PATH=/usr/local/bin "${environment[@]}" \
        "$(command -v unshare)" --root="$WORK/$1" --wd=/var/lib/highwater "${@:2}"
}

# `docker compose exec [-T] NODE COMMAND...`, for the commands in the documentation.
docker() {
    shift 2
    [ "$1" != -T ] || shift
    in_container "$@"
}

retry() {
    local deadline=$((SECONDS + 90))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { "$@"; return; }
        sleep 0.1
    done
}

start() {
    local node host published port health
    make_network
    for node in "$@"; do plug_in "$node"; done
    for node in "$@"; do
        make_root "$node"
        in_container "$node" broker >"$node.log" 2>&1 &
        while read -r host published port; do
            socat "TCP4-LISTEN:$published,bind=$host,fork,reuseaddr,nodelay" "TCP4:$(address "$node"):$port,nodelay" 2>/dev/null &
        done <"$deployment-$node.ports"
    done
    for node in "$@"; do
        mapfile -t health <"$deployment-$node.health"
        retry in_container "$node" "${health[@]}"
    done
}

curl() { command curl --silent --show-error --fail-with-body --max-time 60 "$@"; }

# Runs curl in a neighbouring container, which resolves the name of the node $1.
from_neighbour() {
    [ -e /run/netns/node9 ] || plug_in node9
    in_network node9 curl --silent --show-error --fail-with-body \
        --resolve "$1:7424:$(address "$1")" --resolve "$1:8081:$(address "$1")" "${@:2}"
}

# Runs a command, whose output must contain $1.
prints() {
    local output
    output=$("${@:2}") || { echo "$output" >&2; return 1; }
    [[ $output == *"$1"* ]] || { echo "expected '$1' in: $output" >&2; return 1; }
}

# Runs the README's commands that begin with $1, or pipe into it. Each must succeed.
readme() {
    local command
    while read -r -u 3 command; do eval "$command" || return; done 3< <(grep -E "^(echo .*)?$1" "$ROOT/README.md")
}

grpcurl() { command grpcurl -max-time 60 "$@"; }

# The quick start over gRPC. Its subscriber does not exit, so only its first event is awaited.
check_quick_start() {
    readme 'broker-cli topic create' >/dev/null
    readme 'pubsub\(\)'
    prints positions readme 'pubsub Publish'
    grep -q customer-7 <(readme 'pubsub Subscribe' 2>subscriber.log || true)
}

# Every node publishes to and reads from a partition of each node.
check_cli_in_containers() {
    local node partition
    in_container node1 broker-cli --timeout 60s topic create spread -p 3 -r 1 >/dev/null 2>&1
    for node in node{1,2,3}; do
        for partition in 0 1 2; do
            echo "$node" | in_container "$node" broker-cli --timeout 60s produce spread -p "$partition" 2>/dev/null
            prints "$node" in_container "$node" broker-cli --timeout 60s consume spread -p "$partition"
        done
    done
    prints node1 in_container node2 broker-cli --timeout 60s consume spread --group billing -n 1
}

register_schema() {
    retry prints '"id":1' curl --json '{"schema": "\"string\""}' "$1/subjects/greetings-value/versions"
}

# Each node logs text, with the console's published address and no warning about its listeners.
check_first_screen() {
    local n
    for n in 1 2 3; do
        retry grep "open the console at http://localhost:$((7414 + 10 * n))$" "node$n.log"
        [[ $(<"node$n.log") != *'other machines'* ]]
    done
}

plain() {
    local n
    start node{1,2,3}
    broker-cli --timeout 90s cluster health --wait >/dev/null
    check_first_screen
    check_quick_start
    readme 'curl .*/events' >/dev/null
    prints '{"order": 2}' readme 'broker-cli consume'
    prints '{"payment": 1}' readme 'docker compose exec'
    check_cli_in_containers
    prints node3 broker-cli --server localhost:7430 --timeout 60s consume spread
    register_schema http://localhost:8081
    for n in 1 2 3; do
        prints string curl "http://localhost:$((8071 + 10 * n))/schemas/ids/1"
        prints string from_neighbour "node$n" "http://node$n:8081/schemas/ids/1"
        retry prints orders curl "http://localhost:$((7414 + 10 * n))/topics"
        prints orders from_neighbour "node$n" "http://node$n:7424/topics"
        curl "http://localhost:$((7412 + 10 * n))/readyz" >/dev/null
        prints 'localhost:39092' kcat -L -b "127.0.0.1:${n}9092" -m 60
    done
    from_neighbour node1 --json '{"name": "bills"}' http://node1:7424/v1/topics >/dev/null
}

secure() {
    local command n
    # The service `certs`, on a directory in place of its volume. It runs at every `up`.
    for n in 1 2; do sed 's|^/var/lib/highwater|certs|' certs.command | xargs env >/dev/null; done
    start node{1,2,3}
    in_container node1 broker-cli --timeout 90s cluster health --wait >/dev/null
    # The steps in the file's header. A new key takes a moment to reach every node.
    while read -r -u 3 command; do
        case $command in
        *'compose cp'*) cp "node1$(cut -d' ' -f4 <<<"$command" | cut -d: -f2)" "${command##* }" ;;
        *'compose exec'*) eval "$command" ;;
        broker-cli* | curl*) retry eval "$command" ;;
        esac
    done 3< <(sed -n 's/^#   //p' "$ROOT/docker-compose.secure.yml")
    check_cli_in_containers
    cp ada.key node2
    retry prints node3 in_container node2 broker-cli --server https://node1:7423 --api-key-file /ada.key consume spread
    for n in 1 2 3; do
        retry prints spread from_neighbour "node$n" --cacert clients-ca.pem --oauth2-bearer "$(cat ada.key)" "https://node$n:7424/v1/topics"
        prints 401 command curl --silent --output /dev/null --write-out '%{http_code}' --cacert clients-ca.pem "https://localhost:$((7414 + 10 * n))/v1/topics"
        prints 401 command curl --silent --output /dev/null --write-out '%{http_code}' --cacert clients-ca.pem "https://localhost:$((8071 + 10 * n))/subjects"
    done
}

image() {
    local cli=(broker-cli --server localhost:17420 --timeout 60s)
    start node1
    "${cli[@]}" topic create orders >/dev/null 2>&1
    echo hello | "${cli[@]}" produce orders 2>/dev/null
    prints hello "${cli[@]}" consume orders
    "${cli[@]}" cluster health --wait >/dev/null
    prints orders curl http://localhost:17424/topics
    curl --json 1 http://localhost:17424/v1/topics/orders/events >/dev/null
    register_schema http://localhost:18081
    # Exposed without authentication, so read-only.
    prints 403 command curl --silent --output /dev/null --write-out '%{http_code}' --request DELETE http://localhost:17424/v1/topics/orders
}

"$deployment"

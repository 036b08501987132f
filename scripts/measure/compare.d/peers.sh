# shellcheck shell=bash
# Installs and starts what several modes of scripts/measure/compare need. Each start adds its argument for `bench` to `options`.

nats_version=2.15.4

# What the script started beside brokers, to be stopped in the end.
started=()
stop_started() {
    local pid
    for pid in ${started[@]+"${started[@]}"}; do kill -9 "$pid" 2>/dev/null || true; done
    # Erlang's directory of nodes goes by itself only when it is asked.
    if [ -n "${ERL_EPMD_PORT:-}" ]; then sleep 0.5; epmd -kill >/dev/null 2>&1 || true; fi
}

rabbitmq_server=${RABBITMQ_SERVER:-/usr/lib/rabbitmq/bin/rabbitmq-server}
need_rabbitmq() {
    [ -x "$rabbitmq_server" ] && return
    [ -z "${RABBITMQ_SERVER:-}" ] || die "RABBITMQ_SERVER=$RABBITMQ_SERVER is not an executable file"
    [ -n "$install" ] || die "RabbitMQ is missing: apt-get install rabbitmq-server, or --install, or leave it out of --sides"
    # Debian would start one of its own.
    apt-get update -qq &&
        RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends rabbitmq-server >/dev/null ||
        die "apt-get cannot install rabbitmq-server"
    if command -v systemctl >/dev/null; then systemctl disable --quiet --now rabbitmq-server 2>/dev/null || true; fi
}

need_nats() {
    nats=${NATS_SERVER:-$(command -v nats-server || true)}
    if [ -n "$nats" ] && [ "$("$nats" --version | grep -Eo '[0-9]+\.[0-9]+' | head -n 1 | tr -d .)" -ge 211 ]; then return; fi
    [ -n "$install" ] || die "a nats-server of 2.11 or later is missing: set NATS_SERVER, or --install, or leave it out of --sides"
    need_go
    GOBIN=$work/nats go install "github.com/nats-io/nats-server/v2@v$nats_version" || die "cannot build nats-server"
    nats=$work/nats/nats-server
}

# The ports of everything else are above those of the Highwater nodes.
next_port=
take_port() {
    next_port=$((${next_port:-$((base_port + 10 * ${#all_nodes[@]}))} + 1))
    while taken "$next_port"; do next_port=$((next_port + 1)); done
}

# Starts a command in the background with log $1, and notes its process.
run_beside() {
    local log=$1
    shift
    "$@" >"$work/$log.log" 2>&1 </dev/null &
    started+=($!)
    # Its end is not announced.
    disown
}

# Starts a cluster of broker binary $1, with the node IDs that follow.
start_highwater() {
    local folder=$work/bin$2
    mkdir "$folder"
    ln -s "$(realpath "$1")" "$folder/broker"
    nodes=("${@:2}")
    bin=$folder start_all
    wait_healthy
}

# Starts $2 servers as setting $1 that sync as $3 says.
start_nats() {
    local setting=$1 count=$2 sync=$3 node ports=() routes=() addresses=() pids=() port config
    for ((node = 0; node < 2 * count; node++)); do take_port; ports+=("$next_port"); done
    for ((node = 0; node < count; node++)); do routes+=("nats://127.0.0.1:${ports[count + node]}"); done
    for ((node = 0; node < count; node++)); do
        port=${ports[node]} config=$work/$setting-$node.conf
        {
            printf 'listen: 127.0.0.1:%s\nserver_name: n%s\n' "$port" "$node"
            printf 'jetstream { store_dir: "%s", max_file_store: 100GB, sync_interval: %s }\n' "$work/$setting-$node" "$sync"
            [ "$count" = 1 ] || printf 'cluster { name: %s, listen: 127.0.0.1:%s, routes: [%s] }\n' \
                "$setting" "${ports[count + node]}" "$(IFS=,; echo "${routes[*]}")"
        } >"$config"
        run_beside "$setting-$node" "$nats" -c "$config"
        pids+=("${started[-1]}") addresses+=("127.0.0.1:$port")
    done
    for ((node = 0; node < count; node++)); do wait_for_port "${ports[node]}" "$setting-$node"; done
    options+=(--server "$setting=$(IFS=,; echo "${addresses[*]}")@$(IFS=,; echo "${pids[*]}")")
}

start_rabbitmq() {
    local amqp beam=
    take_port; amqp=$next_port
    take_port; export RABBITMQ_DIST_PORT=$next_port
    take_port; export ERL_EPMD_PORT=$next_port ERL_EPMD_ADDRESS=127.0.0.1
    mkdir "$work/rabbitmq"
    printf '[].\n' >"$work/rabbitmq/plugins"
    printf 'listeners.tcp.1 = 127.0.0.1:%s\n' "$amqp" >"$work/rabbitmq/rabbitmq.conf"
    run_beside rabbitmq env HOME="$work/rabbitmq" RABBITMQ_NODENAME=compare@localhost RABBITMQ_CONFIG_FILE="$work/rabbitmq/rabbitmq" \
        RABBITMQ_ENABLED_PLUGINS_FILE="$work/rabbitmq/plugins" RABBITMQ_MNESIA_BASE="$work/rabbitmq" \
        RABBITMQ_LOG_BASE="$work/rabbitmq" "$rabbitmq_server"
    wait_for_port "$amqp" rabbitmq
    # What was started is a shell; the server is its child.
    beam=$(pgrep -P "${started[-1]}" beam.smp || true)
    [ -z "$beam" ] || started+=("$beam")
    options+=(--server "rabbitmq=127.0.0.1:$amqp@${started[-1]}")
}

# Writes a launcher for Java class $1, with the heap of kafka-producer-perf-test, and adds it as option --$2.
add_java_program() {
    install_kafka
    printf '#!/usr/bin/env bash\nexec java -Xmx512m -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp %q %q\n' \
        "$kafka_folder/lib/*" "$root/scripts/measure/compare.d/$1.java" >"$work/$2"
    chmod +x "$work/$2"
    options+=("--$2" "$work/$2")
}

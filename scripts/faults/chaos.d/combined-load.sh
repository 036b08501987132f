# shellcheck shell=bash
# The cluster and the rounds of the combined workload. Sourced by scripts/faults/chaos, never run.
#
# The steps are in combined-steps.sh. The clients and the ledger are the Python package `combined`.

source "$root/scripts/clients/libraries.d/install.sh"
source "$root/scripts/faults/chaos.d/combined-store.sh"
source "$root/scripts/faults/chaos.d/combined-starts.sh"
source "$root/scripts/faults/chaos.d/combined-copies.sh"
source "$root/scripts/faults/chaos.d/combined-mirrors.sh"

# How long anything may take that has to happen eventually.
deadline_s=${CHAOS_DEADLINE_S:-180}
workload_pid='' plan=() mounted=()

# Whether the run can include the step $1.
is_planned() { [ -z "$steps" ] || [[ ,${steps//+/,}, == *,$1,* ]]; }

# Checks the options, and sets `plan` to the rounds that --steps lists.
plan_combined() {
    local name names
    [ "$clients" = combined ] || die 'the combined workload cannot run with other clients'
    [ -z "$only" ] || die 'the combined workload takes --steps instead of --only'
    all+=(transfer_leaders "${operations[@]}" ${has_racks:+"${rack_operations[@]}"})
    IFS=, read -ra plan <<<"$steps"
    IFS=,+ read -ra names <<<"$steps"
    for name in "${names[@]}"; do
        [[ " ${all[*]} upgrade " == *" $name "* ]] || die "there is no step '$name'; the steps are: upgrade ${all[*]}"
    done
    [[ $steps != ?*upgrade* ]] || die 'upgrade can only be the first step'
    [ -z "$steps" ] || [ -n "$minutes$rounds" ] || rounds=${#plan[@]}
    [[ ${rate:=9} =~ ^[1-9][0-9]*$ ]] || die "--rate needs a positive number, not '$rate'"
    partitions=3 topics=(orders accounts shipments profiles clicks tracking)
}

install_combined() {
    install_librdkafka
    install_python_library
    install_typescript_library
    need_promtool
    install_store
    need openssl openssl
    need faketime faketime
    libfaketime=$("$root/scripts/lib/faketime" -m -f +0 printenv LD_PRELOAD)
    if is_planned fill_disk; then need mkfs.ext4 e2fsprogs; fi
    if is_planned read_errors; then need strace strace; fi
    if is_planned no_permission; then need setpriv util-linux; fi
    if is_planned upgrade; then
        previous_release=$("$root/scripts/compatibility/releases" --list | tail -n 1)
        previous_bin=$("$root/scripts/compatibility/releases" "$previous_release")/$previous_release
    fi
}

# Calls a method of `Workload` in combined/workload.py, and waits for it.
workload() {
    local reason
    # The subshell takes the SIGPIPE if the workload has exited.
    if (echo "$*" >&"$workload_in") && read -r -u "$workload_out"; then return; fi
    reason=$(grep -m 1 VIOLATION "$work/clients/verdict" || tail -n 1 "$work/clients/verdict")
    die "round ${round:-0} (${taken_steps[*]:-setup}) of seed $seed failed at '$*'; from clients/verdict: ${reason#  }"
}

# Like `workload`, and appends each node as ID:HOST:PORT.
about_nodes() {
    local node list=()
    for node in "${nodes[@]}"; do list+=("$node:$(host "$node"):$(client_port "$node")"); done
    workload "$@" "${list[@]}"
}

stop_combined() {
    local disk
    [ -z "$workload_pid" ] || kill -- "$workload_pid" "-$workload_pid" 2>/dev/null || true
    for disk in "${mounted[@]}"; do umount --lazy "$disk"; done
}
at_exit+=(stop_combined)

run_admin() { "${client[@]}" "$bin/broker-cli" --server "$(servers)" --timeout "${deadline_s}s" --yes "$@"; }
# Runs broker-cli as the operator, and returns its status. Sets `output`.
try_admin() { output=$(run_admin "$@" 2>&1); }
admin() { try_admin "$@" || die "round $round: broker-cli $*: $output"; }

# Repeats the command after $1, which names what it waits for, until it succeeds.
eventually() {
    local deadline=$((SECONDS + deadline_s))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$deadline" ] || die "round $round: waited in vain until $1: $output"
        sleep 0.5
    done
}

# Creates $1.pem and $1.key. The certificate is also valid on a node whose clock is wrong.
make_certificate() {
    output=$("$root/scripts/lib/faketime" -f -100d openssl req -x509 -days 1000 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
        -subj "/CN=${1##*/}" -keyout "$1.key" -out "$1.pem" "${@:2}" 2>&1) || die "cannot create $1.pem: $output"
}

# Gives node $1 a certificate, which authorization requires, the store, and a disk that can be
# filled.
equip_node() {
    local node=$1 tls=$work/tls disk=$work/node$1
    make_certificate "$tls/$node" -CA "$tls/ca.pem" -CAkey "$tls/ca.key" \
        -addext basicConstraints=critical,CA:FALSE -addext "subjectAltName=URI:highwater://node/${node_ids[$node]:-$node}"
    place[$node]+=" env HIGHWATER__INTERNAL_TLS__CA_FILE=$tls/ca.pem"
    place[$node]+=" HIGHWATER__INTERNAL_TLS__CERT_FILE=$tls/$node.pem HIGHWATER__INTERNAL_TLS__KEY_FILE=$tls/$node.key"
    connect_to_store "$node"
    is_planned fill_disk || return 0
    mkdir -m 700 "$disk"
    truncate -s 2G "$disk.img"
    mkfs.ext4 -q -m 0 "$disk.img"
    mount -o loop "$disk.img" "$disk" || unsupported 'the step fill_disk needs permission to mount a loop device'
    mounted+=("$disk")
    rm "$disk.img"
    erase_disk "$node"
}

# Prepares a machine for node $1, unless an earlier cluster has left one.
add_machine() {
    [ -z "${place[$1]:-}" ] || return 0
    plug_in_node "$1"
    [ -z "$combined" ] || equip_node "$1"
}

# Makes the arguments the founders and the only nodes of the cluster.
set_founders() {
    founders=("$@") next_node=$((${*: -1} + 1))
    set_nodes "$@"
}

# Makes the arguments the cluster's nodes, for the faults and for the clients.
set_nodes() {
    local node other
    nodes=("$@") count=$# seeds_of=()
    for node in "$@"; do
        [ "$*" != "${founders[*]}" ] || continue
        # An empty node that is among its own seeds would try to bootstrap a cluster.
        for other in $(others "$node"); do
            seeds_of[$node]+=${seeds_of[$node]:+,}$(host "$other"):$(($(client_port "$other") + 1))
        done
    done
    [ -z "$combined" ] || about_nodes set_nodes
}

# Starts an empty cluster whose only user is the operator.
bootstrap_cluster() {
    local socket=(env -u HIGHWATER_API_KEY_FILE "$bin/broker-cli" --server "unix:$work/node${nodes[0]}/admin.sock" --timeout "${deadline_s}s")
    start_all
    output=$({
        "${socket[@]}" cluster health --wait &&
            "${socket[@]}" user add operator --may 'admin cluster' &&
            "${socket[@]}" user key add operator >"$HIGHWATER_API_KEY_FILE"
    } 2>&1) || die "cannot bootstrap a cluster: $output"
    wait_healthy "${deadline_s}s"
}

start_combined() {
    local node folder=$work/clients
    export HIGHWATER__AUTH__INITIAL=on HIGHWATER__AUTH__PLAIN_SECRETS=accepted HIGHWATER_API_KEY_FILE=$folder/operator.key
    export HIGHWATER__AUTH__ANONYMOUS=refused
    export HIGHWATER__TOPICS__RETENTION_CHECK_MS=1000 HIGHWATER__KAFKA__FIRST_REBALANCE_MS=500
    export HIGHWATER__TOPICS__DEFAULT_REPLICATION_FACTOR=$replicas HIGHWATER__GROUPS__OFFSETS_PARTITIONS=$partitions
    export HIGHWATER__TRANSACTIONS__PARTITIONS=$partitions HIGHWATER__SCHEDULES__PARTITIONS=$partitions
    mkdir "$folder" "$work/tls" "$work/stubs"
    make_certificate "$work/tls/ca"
    start_store
    configure_store
    configure_mirrors
    for node in "${nodes[@]}"; do equip_node "$node"; done
    "$library_python" -m grpc_tools.protoc -I "$root/proto/protos/highwater/pubsub/v1" \
        --python_out="$work/stubs" --grpc_python_out="$work/stubs" pubsub.proto || die 'cannot generate the stubs'
    mkfifo "$work/commands" "$work/responses"
    # The workload's children never use its gRPC channels, which must not pause for each fork.
    LIBRARY_PYTHON=$library_python PYTHONPATH=$chaos_sources:$work/stubs GRPC_ENABLE_FORK_SUPPORT=0 \
        "${client[@]}" "$chaos_installed/python/bin/python" -B -m combined \
        "$bin/broker-cli" "$folder" "$promtool" "$seed" "$rate" "$deadline_s" \
        2> >(tee "$folder/verdict" >&2) <"$work/commands" >"$work/responses" &
    workload_pid=$!
    exec {workload_in}>"$work/commands" {workload_out}<"$work/responses"
    set_founders "${nodes[@]}"
    bin=${previous_bin:-$bin} bootstrap_cluster
    workload create
}

take_step() {
    local topic
    taken_steps+=("$1")
    inject "$1"
    [ "$1" = commands ] || return 0
    # The topics outlive the round, and later faults need their replicas.
    for topic in "${topics[@]}"; do admin topic alter "$topic" --replication-factor "$replicas"; done
    come_back
    [ -n "$has_racks" ] || return 0
    # Balancing leaves the partitions that the commands have placed, even in one rack.
    eventually 'a rebalance starts' try_admin cluster rebalance --execute
    come_back
}

combined_round() {
    # With `transactions` set, transfer_leaders also moves the coordinators.
    local transactions=1 name left names=() taken_steps=()
    RANDOM=$(((seed * 1009 + round) % 32768))
    if [ -n "$steps" ]; then
        IFS=+ read -ra names <<<"${plan[(round - 1) % ${#plan[@]}]}"
    elif [ "$round" = 1 ]; then
        names=(upgrade)
    else
        for ((left = ${faults:-1 + RANDOM % 3}; left > 0; left--)); do
            draw_fault
            names+=("$name")
        done
    fi
    say "round $round (seed $seed) at $(date -u +%T): ${names[*]}"
    workload resume
    for name in "${names[@]}"; do
        # A plan that repeats upgrades only once.
        [ "$name" = upgrade ] && [ "$round" -gt 1 ] || take_step "$name"
    done
    workload check
    check_nodes
}

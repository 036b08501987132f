# shellcheck shell=bash
# The --sustained mode of scripts/measure/compare. This file starts the servers; sustained/main.py parses the options and measures.

sustained() { python3 -B "$root/scripts/measure/compare.d/sustained/main.py" "$@"; }

# A failed run keeps its logs, but not its data.
remove_sustained_servers() {
    local node
    for node in "${!waiter[@]}"; do stop_node "$node" KILL; done
    kill_kafka_nodes
    stop_started
    # The logs of ten nodes would scroll the error out of sight.
    nodes=()
    rm -rf "$work"/{node,kafka,nats}*/ "$work/perf.data"
    if [ -d "${memory_group:-}" ]; then rmdir "$memory_group"; fi
}

# Makes node $1 start in a new cgroup that limits its memory, including the page cache, to $2 MiB.
cap_memory() {
    # In cgroup v2, a group that has processes cannot give its children a memory limit.
    local parent=/sys/fs/cgroup limit=memory.max
    if [ -d "$parent/memory" ]; then
        parent+=/memory$(awk -F: '$2 == "memory" { print $3 }' /proc/self/cgroup) limit=memory.limit_in_bytes
    fi
    memory_group=$parent/highwater-$$
    mkdir "$memory_group" && [ -e "$memory_group/$limit" ] && echo $(($2 << 20)) >"$memory_group/$limit" ||
        die "cannot create a memory cgroup in $parent: run as root, or leave soak out of --only"
    printf '#!/usr/bin/env bash\necho $$ >%q && exec "$@"\n' "$memory_group/cgroup.procs" >"$work/capped"
    place[$1]="bash $work/capped"
}

# Starts broker binary $2 with the node IDs that follow, and adds the nodes to server $1.
start_sustained_highwater() {
    local node port
    start_highwater "${@:2}"
    for node in "${nodes[@]}"; do
        port=$(client_port "$node")
        options+=(--node "$1" "$("$2" --version)" "$(cat "$work/node$node.pid")" "$work/node$node"
            "127.0.0.1:$((port + 3))" "127.0.0.1:$port")
    done
}

# Starts Kafka as server $1, with the node IDs that follow. It removes the files of a deleted topic promptly, because the next
# measurement waits for that.
start_sustained_kafka() {
    local node port nodes=("${@:2}") kafka_node_java_options=(-Xms1g -XX:+UseG1GC)
    for node in "${nodes[@]}"; do
        KAFKA_HEAP=1g start_kafka_node "$node" "offsets.topic.replication.factor=${#nodes[@]}" \
            log.segment.delete.delay.ms=500 log.initial.task.delay.ms=500
    done
    for node in "${nodes[@]}"; do
        port=$(($(client_port "$node") + kafka_port_offset))
        wait_for_port "$port" "kafka$node"
        options+=(--node "$1" "Kafka $kafka_release" "${kafka_node_pid[$node]}" "$work/kafka$node" "127.0.0.1:$port" '')
    done
}

# Starts three NATS servers as server $1, which sync as $2 specifies.
start_sustained_nats() {
    local nats
    install=1 need_nats
    start_nats "$1" 3 "$2"
    options+=(--nats-version "$("$nats" --version | grep -Eo '[0-9]+(\.[0-9]+)+')")
}

compare_sustained() {
    local argument plan server servers baseline cap_mib workers options=()
    for argument in "$@"; do
        case $argument in -h | --help | --redraw) sustained "$@"; return ;; esac
    done
    plan=$(sustained "$@" --plan)
    { read -r bin; read -r baseline; read -r cap_mib workers servers; } <<<"$plan"
    if [ -z "$bin" ]; then
        build_flags=(--locked --features highwater-bench/compare)
        build broker broker-cli bench
    fi
    all_nodes=({1..14})
    nodes=("${all_nodes[@]}")
    make_work_folder compare
    at_exit+=(remove_sustained_servers)
    install_kafka
    for server in $servers; do
        case $server in
        highwater) start_sustained_highwater "$server" "$bin/broker" 1 ;;
        baseline) start_sustained_highwater "$server" "$baseline" 2 ;;
        highwater-3) start_sustained_highwater "$server" "$bin/broker" 3 4 5 ;;
        baseline-3) start_sustained_highwater "$server" "$baseline" 6 7 8 ;;
        capped) cap_memory 9 "$cap_mib"; start_sustained_highwater "$server" "$bin/broker" 9 ;;
        profiled) place[10]="env HIGHWATER__NODE__WORKERS=$workers"; start_sustained_highwater "$server" "$bin/broker" 10 ;;
        kafka) start_sustained_kafka "$server" 11 ;;
        kafka-3) start_sustained_kafka "$server" 12 13 14 ;;
        nats-r3) start_sustained_nats "$server" 2m ;;
        nats-r3-always) start_sustained_nats "$server" always ;;
        esac
    done
    sustained "$@" --bin "$bin" --work "$work" --classpath "$kafka_folder/lib/*" "${options[@]}"
}

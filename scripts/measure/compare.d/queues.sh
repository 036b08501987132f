# shellcheck shell=bash
# The --queues mode of scripts/measure/compare.

queues_mib=12000

# Stops the servers that `stop_started` does not, so that a failed run keeps its logs but no data.
remove_queue_data() {
    local node
    for node in "${!waiter[@]}"; do stop_node "$node" KILL; done
    kill_kafka_nodes
    rm -rf "$work"/{nats,node,kafka}*/ "$work/rabbitmq"
}

# Starts a Kafka with node ID $2 and the settings that follow, and adds it as setting $1.
start_share_kafka() {
    local nodes=("$2") kafka_node_java_options=()
    # The lock limit is Highwater's default. Frequent heartbeats only let workers join sooner.
    KAFKA_HEAP=1g start_kafka_node "$2" "${@:3}" group.share.partition.max.record.locks=10000 \
        group.share.{min.,}heartbeat.interval.ms=500 offsets.topic.replication.factor=1 \
        share.coordinator.state.topic.{replication.factor,min.isr,num.partitions}=1 log.segment.delete.delay.ms=1000
    wait_for_port $(($(client_port "$2") + kafka_port_offset)) "kafka$2"
    options+=(--server "$1=$(addresses "$kafka_port_offset")@${kafka_node_pid[$2]}")
}

# Starts the broker binary $3 as a single node with ID $2, and adds it as setting $1.
start_queue_broker() {
    local nodes=("$2")
    mkdir "$work/$1"
    ln -s "$(realpath "$3")" "$work/$1/broker"
    bin=$work/$1 start_all
    wait_healthy
    options+=(--server "$1=$(servers),$(addresses 4)@$(cat "$work/node$2.pid")")
}

compare_queues() {
    local sides=rabbitmq,nats,kafka-flush,kafka baseline='' install= options=()
    while [ $# -gt 0 ]; do
        case $1 in
        --sides) sides=${2:?--sides needs a list}; shift 2 ;;
        --baseline) baseline=${2:?--baseline needs a broker binary}; shift 2 ;;
        --install) install=1; shift ;;
        -h | --help) usage; exit 0 ;;
        *) options+=("$1"); shift ;;
        esac
    done
    [[ $sides, =~ ^(none,|((rabbitmq|nats|kafka-flush|kafka),)+)$ ]] || die "invalid --sides '$sides'; see --help"
    [[ -z $baseline || (-f $baseline && -x $baseline) ]] || die "--baseline $baseline is not an executable file"

    need_space "${TMPDIR:-/tmp}" "$queues_mib" "set TMPDIR to a folder with more room"
    build_flags=(--locked --features highwater-bench/compare)
    build broker broker-cli bench
    all_nodes=(1 2 3 4)
    nodes=("${all_nodes[@]}")
    make_work_folder compare
    at_exit+=(stop_started remove_queue_data)
    nodes=(1)
    start_queue_broker highwater 1 "$bin/broker"
    if [ -n "$baseline" ]; then start_queue_broker baseline 4 "$baseline"; fi
    if is_wanted rabbitmq; then
        need_rabbitmq
        start_rabbitmq
    fi
    if is_wanted nats; then
        need_nats
        start_nats nats 1 always
    fi
    if wants kafka; then add_java_program ShareGroupRate java-share-group; fi
    # The broker's default for flush.messages, which also applies to the state of its share groups.
    if is_wanted kafka-flush; then start_share_kafka kafka-flush 2 log.flush.interval.messages=1; fi
    if is_wanted kafka; then start_share_kafka kafka 3; fi
    "$bin/bench" compare-queues "${options[@]}"
}

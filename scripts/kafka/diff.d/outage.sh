# shellcheck shell=bash
# Counts the librdkafka processors that hang after an outage. Sourced by kafka-diff, never run.

outage_s=${OUTAGE_S:-10}
processors_pid=
declare -A hung=()

stop_processors() { [ -z "$processors_pid" ] || kill "$processors_pid" 2>/dev/null; }

# Starts the nodes of cluster $1 that follow.
start_side() {
    local node
    for node in "${@:2}"; do
        case $1 in
        kafka) start_kafka_node "$node" offsets.topic.num.partitions=16 transaction.state.log.num.partitions=16 ;;
        highwater) start_node "$node" ;;
        esac
    done
}

# Kills the nodes of cluster $1 that follow.
kill_side() {
    local node
    for node in "${@:2}"; do
        if [ "$1" = kafka ]; then stop_kafka_node "$node" KILL; else stop_node "$node" KILL; fi
    done
}

# Runs ROUNDS outages of cluster $1 at the addresses $2, and sums the hung processors in `hung`.
measure_outages() {
    local side=$1 round victims lines count summary
    start_side "$side" "${nodes[@]}"
    for ((round = 0; round < ${ROUNDS:-1}; round++)); do
        victims=($((round % 3 + 1)) $(((round + 1) % 3 + 1)))
        exec {lines}< <(exec "$python/bin/python" -B "$root/scripts/kafka/diff.d/outage.py" "$2" "round$round")
        processors_pid=$!
        read -r -u "$lines" || die "the processors did not start"
        kill_side "$side" "${victims[@]}"
        sleep "$outage_s"
        start_side "$side" "${victims[@]}"
        kill -USR1 "$processors_pid"
        read -r -u "$lines" count summary || die "$side did not recover"
        exec {lines}<&-
        processors_pid=
        say "$side without nodes ${victims[*]}: $summary"
        hung[$side]=$((${hung[$side]:-0} + count))
    done
    kill_side "$side" "${nodes[@]}"
}

# Measures cluster $1, or both in turn.
compare_outages() {
    [[ $1 =~ ^(both|kafka|highwater)$ ]] || die "there is no cluster '$1'"
    at_exit+=(stop_processors)
    [ "$1" = highwater ] || measure_outages kafka "$(addresses "$kafka_port_offset")"
    [ "$1" = kafka ] || measure_outages highwater "$(addresses 3)"
    [ "$1" != both ] || [ "${hung[highwater]}" -le "${hung[kafka]}" ] || die "more processors hang than with Kafka"
}

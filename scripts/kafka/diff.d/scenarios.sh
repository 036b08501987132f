# shellcheck shell=bash
# Owns the processes of the scenarios, which scenarios.py runs. Sourced by kafka-diff, never run.

# Starts and stops nodes as scenarios.py requests on standard input, and confirms each request.
serve_requests() {
    local cluster action arguments node
    while read -r cluster action arguments; do
        read -r -a arguments <<<"$arguments"
        case $cluster:$action in
        kafka:start) for node in "${arguments[@]}"; do start_kafka_node "$node" "${kafka_settings[@]}"; done ;;
        kafka:stop) stop_kafka_node "${arguments[@]}" ;;
        highwater:start) for node in "${arguments[@]}"; do start_node "$node"; done ;;
        highwater:stop) stop_node "${arguments[@]}" ;;
        # The caller checks who leads, and repeats the request if necessary.
        highwater:transfer)
            "$bin/broker-cli" --server "$(servers)" --yes cluster transfer-leader "${arguments[0]}" \
                --partition "${arguments[1]}" --to "${arguments[2]}" >>"$work/transfers.log" 2>&1 || true
            ;;
        *) die "unknown request: $cluster $action" ;;
        esac </dev/null >&2
        echo finished
    done
}

# Runs scenarios.py with the given arguments.
compare_scenarios() {
    # Both clusters run their background work often, and move no leader on their own.
    local kafka_settings=(
        log.retention.check.interval.ms=500 log.initial.task.delay.ms=0 log.cleaner.backoff.ms=500
        log.cleaner.dedupe.buffer.size=8388608 auto.leader.rebalance.enable=false
        group.consumer.heartbeat.interval.ms=500 group.consumer.min.heartbeat.interval.ms=500
    )
    export HIGHWATER__TOPICS__RETENTION_CHECK_MS=500 HIGHWATER__CLUSTER__LEADER_BALANCE_MS=0
    export HIGHWATER__KAFKA__FIRST_REBALANCE_MS=0 HIGHWATER__GROUPS__OFFSETS_PARTITIONS=4
    # On a busy machine, the default of 0.5 s causes elections that are not part of the scenario.
    export HIGHWATER__RAFT__ELECTION_TICKS=60
    mkfifo "$work/requests" "$work/replies"
    "$python/bin/python" -B "$root/scripts/kafka/diff.d/scenarios.py" "$@" --work "$work" \
        --kafka "$(addresses "$kafka_port_offset")" --highwater "$(addresses 3)" 3>"$work/requests" <"$work/replies" &
    scenarios_pid=$!
    at_exit+=(stop_scenarios)
    serve_requests <"$work/requests" >"$work/replies"
    local status=0
    wait "$scenarios_pid" || status=$?
    scenarios_pid=
    # The report is the result. The nodes' last log lines would only push it off the screen.
    nodes=()
    rm -rf "$work"/node? "$work"/kafka?
    return "$status"
}

stop_scenarios() { [ -z "$scenarios_pid" ] || kill "$scenarios_pid" 2>/dev/null; }

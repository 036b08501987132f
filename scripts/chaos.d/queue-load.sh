# shellcheck shell=bash
# The queue workers of a chaos round and their oracle. Sourced after kafka-load.sh, never run.
#
# Uses: bin, work, round, partitions, replicas.

queue_pid=''

# The load leads a process group that includes its workers.
kill_queue_load() {
    [ -n "$queue_pid" ] || return 0
    kill -9 -- "$queue_pid" "-$queue_pid" 2>/dev/null || true
    wait "$queue_pid" 2>/dev/null || true
    queue_pid=''
}
at_exit+=(kill_queue_load)

begin_queue_load() {
    local output orders=(none key) command=("$bin/broker-cli" --server "$(servers)" --timeout 60s)
    queue_topic=jobs-$round queue_round=$work/jobs-$round
    mkdir "$queue_round"
    create_kafka_topic "$queue_topic"
    # Only a rejection makes a dead letter, however often a message's workers are lost.
    output=$(kafka_cli queue create "$queue_topic" --topic "$queue_topic" --order "${orders[round % 2]}" \
        --lock 3s --max-deliveries 1000 --backoff 100ms --backoff-max 1s 2>&1) ||
        die "cannot create the queue $queue_topic: $output"
    "${client[@]}" python3 -B "$chaos_sources/queue_load.py" "$queue_topic" "$queue_round" "${command[@]}" \
        >"$queue_round/load.out" 2>&1 </dev/null &
    queue_pid=$!
}

# Lets the workers finish the queue, and runs the oracle.
end_queue_load() {
    local name failed='' status=0
    touch "$queue_round/finish"
    wait "$queue_pid" || failed=1
    kill_queue_load
    # The oracle runs even if the queue is stuck, because it names the events concerned.
    python3 -B "$chaos_sources/queue_oracle.py" "$queue_round" >"$queue_round/verdict" 2>&1 || status=$?
    sed 's/^/  /' "$queue_round/verdict" >&2
    if [ -n "$failed" ]; then
        tail -n 20 "$queue_round/load.out" | cut -c 1-300 >&2
        die "round $round: the queue's workers failed or did not finish on a healthy cluster"
    fi
    [ "$status" -eq 0 ] || die "round $round, after $SECONDS s: the history of the queue has violations"
    cat "$queue_round/verdict" >>"$work/queue-verdicts"
    kafka_cli queue delete "$queue_topic" --yes >/dev/null 2>&1 || die "cannot delete the queue $queue_topic"
    for name in "$queue_topic" "$queue_topic.dead-letter"; do
        kafka_cli topic delete "$name" --yes >/dev/null 2>&1 || die "cannot delete $name"
    done
    [ -n "${KEEP:-}" ] || rm -rf "$queue_round"
}

report_queue_totals() {
    awk '{ events += $2; repeats += $4; letters += $6 }
        END { printf "  queues: %d events, %d repeats, %d dead letters\n", events, repeats, letters }' \
        "$work/queue-verdicts" >&2
}

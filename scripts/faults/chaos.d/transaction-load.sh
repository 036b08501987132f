# shellcheck shell=bash
# The transactional clients of a chaos round and their oracle. Sourced after kafka-load.sh, never run.
#
# Uses: bin, work, round, partitions, replicas.

transaction_pid=''

# The load leads a process group that includes its workers.
kill_transaction_load() {
    [ -n "$transaction_pid" ] || return 0
    kill -9 -- "$transaction_pid" "-$transaction_pid" 2>/dev/null || true
    wait "$transaction_pid" 2>/dev/null || true
    transaction_pid=''
}
at_exit+=(kill_transaction_load)

transaction_load_failed() {
    tail -n 20 "$transaction_round/load.out" | cut -c 1-300 >&2
    die "round $round: the transactional clients $1"
}

start_transaction_load() {
    local name java
    transaction_topic=transfers-$round transaction_round=$work/transfers-$round
    transaction_reader=("$bin/broker-cli" --server "$(servers)" --timeout 60s consume -o start -f '%p\t%o\t%k\t%v\n')
    mkdir "$transaction_round"
    for name in input output; do create_kafka_topic "$transaction_topic-$name"; done
    set_java_command "$transaction_round"
    "${client[@]}" "$chaos_installed/python/bin/python" -B "$chaos_sources/transaction_load.py" \
        "$(addresses 3)" "$transaction_topic" "$partitions" "$transaction_round" \
        "${java[*]@Q} JavaTransactions" "${transaction_reader[*]@Q}" >"$transaction_round/load.out" 2>&1 </dev/null &
    transaction_pid=$!
}

await_transaction_load() {
    local deadline=$((SECONDS + 120))
    until [ -e "$transaction_round/ready" ]; do
        kill -0 "$transaction_pid" 2>/dev/null || transaction_load_failed 'exited early'
        [ "$SECONDS" -lt "$deadline" ] || transaction_load_failed 'did not start'
        sleep 0.2
    done
}

# Lets the workers finish in the background.
finish_transaction_load() { touch "$transaction_round/finish"; }

# Waits for the workers, reads both topics through gRPC, and runs the oracle.
end_transaction_load() {
    local name failed='' status=0
    wait "$transaction_pid" || failed=1
    kill_transaction_load
    for name in input output; do
        "${client[@]}" "${transaction_reader[@]}" "$transaction_topic-$name" >"$transaction_round/$name.log" 2>"$transaction_round/log.err" ||
            die "round $round: cannot read $transaction_topic-$name: $(cat "$transaction_round/log.err")"
    done
    # The oracle runs even if the workers are stuck, because it names the transfers concerned.
    python3 -B "$chaos_sources/oracle.py" "$transaction_round" transactions >"$transaction_round/verdict" 2>&1 || status=$?
    sed 's/^/  /' "$transaction_round/verdict" >&2
    [ -z "$failed" ] || transaction_load_failed 'failed or did not finish on a healthy cluster'
    [ "$status" -eq 0 ] || die "round $round, after $SECONDS s: the history of the transactions has violations"
    for name in input output; do
        kafka_cli topic delete "$transaction_topic-$name" --yes >/dev/null 2>&1 || die "cannot delete $transaction_topic-$name"
    done
    [ -n "${KEEP:-}" ] || rm -rf "$transaction_round"
}

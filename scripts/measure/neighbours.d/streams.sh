# shellcheck shell=bash
# The --streams mode of scripts/measure/neighbours. Sourced once the node runs under its memory cap.

# An ordinary client counts as blocked if publishing a batch and reading it back takes this long.
blocked_ms=5000
load=$root/scripts/measure/neighbours.d/streams.py
kafka_port=$(($(client_port 1) + 3)) web_port=$(($(client_port 1) + 4))

# Times an ordinary client, and prints a row named $1.
probe() {
    local times median slowest
    times=$(python3 "$load" probe "$kafka_port" "$web_port" ordinary "$seconds") ||
        die "an ordinary client failed beside: $1"
    read -r median slowest <<<"$times"
    runs 1 || die "the broker exited beside: $1"
    printf '%-28s %10s %10s %14s\n' "$1" "$median" "$slowest" \
        "$(awk '$1 == "VmHWM:" { printf "%.0f", $2 / 1024 }' "/proc/$(pid)/status")"
    [ "$slowest" -lt "$blocked_ms" ] || die "an ordinary client waited $slowest ms beside: $1"
}

measure_streams() {
    local record_bytes round
    "$bin/broker-cli" --server "$(servers)" topic create ordinary -p 1 >/dev/null
    for record_bytes in 10 1000 1000000; do
        "$bin/broker-cli" --server "$(servers)" topic create "records-$record_bytes" -p 16 >/dev/null
        python3 "$load" fill "$kafka_port" "records-$record_bytes" "$record_bytes"
    done
    printf '%-28s %10s %10s %14s\n' beside 'p50, ms' 'max, ms' 'peak RSS, MiB'
    for ((round = 0; round < rounds; round++)); do
        probe nothing
        for record_bytes in 10 1000 1000000; do
            rm -f "$work/open"
            begin_neighbour "exec python3 '$load' follow $web_port records-$record_bytes $streams >'$work/open' 2>'$work/streams.log'"
            until [ -s "$work/open" ]; do
                kill -0 "$neighbour" 2>/dev/null || die "$(cat "$work/streams.log")"
                sleep 0.1
            done
            probe "streams, $record_bytes B records"
            kill -0 "$neighbour" 2>/dev/null || die "$(cat "$work/streams.log")"
            stop_neighbour
            wait_for_streams_to_close
        done
    done
}

# The node's limit on streams counts those that it has not seen closed yet.
wait_for_streams_to_close() {
    local deadline=$((SECONDS + 90))
    until curl -s --noproxy '*' "http://$(addresses 2)/metrics" | grep -x 'highwater_streams.*"events"} 0' >/dev/null; do
        [ "$SECONDS" -lt "$deadline" ] || die "the broker did not close the streams"
        sleep 0.2
    done
}

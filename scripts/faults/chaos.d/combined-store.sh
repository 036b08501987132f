# shellcheck shell=bash
# The object store of the combined workload, and its outages. Sourced by combined-load.sh, never run.
#
# MinIO listens on the machine's loopback, and each node has a relay to it on its own. So a leader
# that is cut off from its peers can still upload and sweep.
#
# In store_down and store_hangs, all producers must make progress. A read of remote events may fail,
# but must not skip any or be out of range.

source "$root/scripts/object-storage/minio.sh"

relay_pids=()

start_relay() {
    "$@" >>"$work/relays.log" 2>&1 </dev/null &
    relay_pids+=($!)
}

stop_relays() { kill "${relay_pids[@]}" 2>/dev/null; }
at_exit+=(stop_relays)

install_store() {
    need socat socat
    need_minio
    choose_ports
    minio_address=127.0.0.1:$((base_port + 6))
    ! taken "${minio_address#*:}" || die "$minio_address is in use; set BASE_PORT"
}

start_store() {
    start_minio
    start_relay socat "UNIX-LISTEN:$work/store.sock,fork,backlog=128" "TCP:$minio_address,nodelay"
}

connect_to_store() {
    start_relay ip netns exec "$net-$1" socat \
        "TCP-LISTEN:${minio_address#*:},bind=127.0.0.1,fork,nodelay,backlog=128" "UNIX-CONNECT:$work/store.sock"
}

# Configures the store for the brokers.
configure_store() {
    use_minio_for_tiering
    export HIGHWATER__REMOTE__UPLOAD_MS_MAX=5000
}

# Sends signal $1 to the store, and checks the cluster without it.
lose_store() {
    local first
    workload expect_tiering
    if [ "$1" = KILL ]; then stop_minio; else kill "-$1" "$minio_pid"; fi
    # A new leader has no manifest, and a restarted node no cache.
    kill_one
    workload expect_publishing
    if first=$(cli --server "$(servers)" consume orders -p 0 -o 0 -n 1 -f %o 2>"$work/store.err"); then
        [ "$first" = 0 ] || die "round $round: without the store, orders/0 starts at offset '$first'"
    elif grep -qi 'out.of.range' "$work/store.err"; then
        die "round $round: without the store: $(cat "$work/store.err")"
    fi
    # Sometimes long enough for the retention of `clicks` to overtake its uploads.
    pause_seconds 3 20
    workload expect_publishing
}

store_down() {
    say "  kill -9 of the object store"
    lose_store KILL
    start_minio
}

store_hangs() {
    say "  SIGSTOP of the object store"
    lose_store STOP
    kill -CONT "$minio_pid"
}

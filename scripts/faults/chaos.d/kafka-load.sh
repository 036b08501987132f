# shellcheck shell=bash
# The Kafka clients of a chaos round and their oracle. Sourced after common.sh, never run.
#
# Uses: kafka_clients (any of librdkafka and java), bin, work, round, partitions, replicas.

chaos_sources=$root/scripts/faults/chaos.d
chaos_installed=${CARGO_TARGET_DIR:-$root/target}/chaos
declare -A kafka_pids=()

kill_kafka_load() {
    local pid
    for pid in "${kafka_pids[@]}"; do
        kill -9 "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
}
at_exit+=(kill_kafka_load)

install_librdkafka() {
    python_environment "$chaos_installed/python" "$chaos_sources/requirements.txt"
}

install_java() {
    local folder=$chaos_installed/java
    need_kafka_java
    if ! cat "$chaos_sources"/*.java | cmp -s - "$folder/compiled.java"; then
        javac -cp "$kafka_java/lib/*" -d "$folder/classes" "$chaos_sources"/*.java
        cat "$chaos_sources"/*.java >"$folder/compiled.java"
    fi
}

# Sets `java` to the command that runs a class. A round is too short for the optimizing compiler to
# pay off. The codecs unpack native libraries into the temporary folder, $1, where a killed JVM
# would leave them.
set_java_command() {
    java=(java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData "-Djava.io.tmpdir=$1"
        -Dorg.slf4j.simpleLogger.defaultLogLevel=error
        -cp "$kafka_java/lib/*:$chaos_installed/java/classes")
}

install_kafka_clients() {
    local name
    need_python
    for name in "${kafka_clients[@]}"; do "install_$name"; done
}

kafka_cli() { "${client[@]}" "$bin/broker-cli" --server "$(servers)" --timeout 60s "$@"; }

create_kafka_topic() {
    local output
    output=$(kafka_cli topic create "$1" --partitions "$partitions" --replication-factor "$replicas" -c segment.ms=5000 2>&1) ||
        die "cannot create $1: $output"
}

kafka_client_failed() {
    tail -n 20 "$kafka_round/$1.out" | cut -c 1-300 >&2
    die "round $round: the $1 clients $2"
}

# Waits until every client has written its file *.$1, for at most $2 seconds. Otherwise sets
# `late` to a client that has not, and fails.
await_kafka_clients() {
    local name deadline=$((SECONDS + $2))
    for name in "${kafka_clients[@]}"; do
        until [ -e "$kafka_round/$name.$1" ]; do
            kill -0 "${kafka_pids[$name]}" 2>/dev/null || kafka_client_failed "$name" 'exited early'
            [ "$SECONDS" -lt "$deadline" ] || { late=$name; return 1; }
            sleep 0.2
        done
    done
}

begin_kafka_load() {
    local name command java late protocols=(consumer classic)
    kafka_topic=kafka-$round kafka_round=$work/kafka-$round
    mkdir "$kafka_round"
    create_kafka_topic "$kafka_topic"
    for name in "${kafka_clients[@]}"; do
        case $name in
        librdkafka) command=("$chaos_installed/python/bin/python" "$chaos_sources/librdkafka_load.py") ;;
        java) set_java_command "$kafka_round"; command=("${java[@]}" JavaLoad) ;;
        esac
        "${client[@]}" "${command[@]}" "$(addresses 3)" "$kafka_topic" "$partitions" \
            "${protocols[round % 2]}" "$kafka_round" >"$kafka_round/$name.out" 2>&1 </dev/null &
        kafka_pids[$name]=$!
    done
    await_kafka_clients ready 120 || kafka_client_failed "$late" 'did not start'
}

# Reads the topic through gRPC, so that the reference does not depend on the Kafka listener.
read_kafka_log() {
    kafka_cli consume "$kafka_topic" -o start -f '%p\t%o\t%k\t%v\t%T\n' >"$kafka_round/log" 2>"$kafka_round/log.err" ||
        die "round $round: cannot read $kafka_topic: $(cat "$kafka_round/log.err")"
}

# If leadership returns to a broker while librdkafka is still moving the partition away from it,
# the producer stays on the follower until the leader changes again (rd_kafka_toppar_broker_update
# ignores the pending move). That is a stall in the client, and loses nothing.
unblock_librdkafka() {
    local partition
    say "  a librdkafka producer is stalled; transferring each leader once more"
    for ((partition = 0; partition < partitions; partition++)); do
        kafka_cli cluster transfer-leader "$kafka_topic" -p "$partition" >/dev/null 2>&1 || true
    done
}

# Stops the producers, lets the consumers reach the end of the log, and runs the oracle.
end_kafka_load() {
    local name deadline late='' failed='' status=0
    touch "$kafka_round/stop"
    if ! await_kafka_clients flushed 20; then
        [ "$late" != librdkafka ] || unblock_librdkafka
        late=''
        await_kafka_clients flushed 60 || true
    fi
    read_kafka_log
    awk -F '\t' -v count="$partitions" '{ end[$1] = $2 + 1 } END { for (p = 0; p < count; p++) print end[p] + 0 }' \
        "$kafka_round/log" >"$kafka_round/ends.new"
    mv "$kafka_round/ends.new" "$kafka_round/ends"
    deadline=$((SECONDS + 120))
    [ -z "$late" ] || deadline=0
    for name in "${kafka_clients[@]}"; do
        while kill -0 "${kafka_pids[$name]}" 2>/dev/null && [ "$SECONDS" -lt "$deadline" ]; do sleep 0.2; done
        kill -9 "${kafka_pids[$name]}" 2>/dev/null || true
        wait "${kafka_pids[$name]}" || failed=$name
        unset "kafka_pids[$name]"
    done
    # The oracle runs even if a client is stuck, because it names the events concerned.
    python3 -B "$chaos_sources/oracle.py" "$kafka_round" "${kafka_clients[@]}" >"$kafka_round/verdict" 2>&1 || status=$?
    sed 's/^/  /' "$kafka_round/verdict" >&2
    [ -z "$late" ] || kafka_client_failed "$late" 'cannot deliver their events to a healthy cluster'
    [ -z "$failed" ] || kafka_client_failed "$failed" 'failed or did not reach the end of the log'
    [ "$status" -eq 0 ] || die "round $round, after $SECONDS s: the history of the Kafka clients has violations"
    kafka_cli topic delete "$kafka_topic" --yes >/dev/null 2>&1 || die "cannot delete $kafka_topic"
    [ -n "${KEEP:-}" ] || rm -rf "$kafka_round"
}

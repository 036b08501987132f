# shellcheck shell=bash
# A real Kafka on loopback, as one process or as a cluster, for comparisons. Sourced after common.sh, never run.

kafka_folder=${CARGO_TARGET_DIR:-$root/target}/kafka-server
kafka_project=$root/scripts/lib/kafka-server.d/pom.xml
kafka_release=$(sed -n 's|.*<kafka.version>\(.*\)</kafka.version>|\1|p' "$kafka_project")
kafka_java_options=()
# In tests, a cluster's three JVMs share the machine and restart often.
kafka_node_java_options=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)
# A cluster's broker listens this far above the first port of the Highwater node with the same ID,
# and its controller on the next port.
kafka_port_offset=6
declare -A kafka_node_pid=()

# Fetches broker and tools from Maven, once.
install_kafka() { maven_dependencies "$kafka_folder" "$kafka_project"; }

# Becomes class $1 of Kafka with the arguments behind it: call it in a shell of its own.
kafka_class() {
    exec java -Xmx"${KAFKA_HEAP:-512m}" ${kafka_java_options[@]+"${kafka_java_options[@]}"} \
        -Dorg.slf4j.simpleLogger.defaultLogLevel="${KAFKA_LOG:-error}" -cp "$kafka_folder/lib/*" "$@"
}

# Starts a broker on port $1 of loopback, and its controller on the next one, with data and log in $work. More settings may follow.
start_kafka() {
    local port=$1 settings=$work/kafka.properties deadline=$((SECONDS + 120))
    shift
    {
        echo "process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:$((port + 1))
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
log.dirs=$work/kafka
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=4
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0"
        for setting in "$@"; do echo "$setting"; done
    } >"$settings"
    (kafka_class kafka.tools.StorageTool format --cluster-id="$(head -c 16 /dev/urandom | base64 | tr +/ -_ | tr -d =)" \
        --config "$settings") >"$work/kafka.log" 2>&1 || die "Kafka's folder could not be formatted: $(tail -n 3 "$work/kafka.log")"
    # In a shell of its own that becomes Kafka, so that it can be ended by its id.
    (KAFKA_LOG=${KAFKA_LOG:-warn} kafka_class kafka.Kafka "$settings") >>"$work/kafka.log" 2>&1 &
    kafka_pid=$!
    at_exit+=(stop_kafka)
    until taken "$port"; do
        kill -0 "$kafka_pid" 2>/dev/null || die "Kafka ended: $(tail -n 5 "$work/kafka.log")"
        [ "$SECONDS" -lt "$deadline" ] || die "Kafka did not start; see $work/kafka.log"
        sleep 0.5
    done
}

stop_kafka() {
    [ -n "${kafka_pid:-}" ] || return 0
    kill -9 "$kafka_pid" 2>/dev/null || true
    wait "$kafka_pid" 2>/dev/null || true
    kafka_pid=
}

# Starts Kafka node $1 of a cluster of `nodes`, and does not wait for it. Its first start formats
# $work/kafka$1, with the settings that follow.
start_kafka_node() {
    local node=$1 settings=$work/kafka$1.properties log=$work/kafka$1.log port other voters=()
    local kafka_java_options=(${kafka_node_java_options[@]+"${kafka_node_java_options[@]}"})
    shift
    if [ ! -e "$settings" ]; then
        install_kafka
        port=$(($(client_port "$node") + kafka_port_offset))
        for other in "${nodes[@]}"; do voters+=("$other@127.0.0.1:$(($(client_port "$other") + kafka_port_offset + 1))"); done
        printf '%s\n' process.roles=broker,controller "node.id=$node" "log.dirs=$work/kafka$node" \
            "controller.quorum.voters=$(IFS=,; echo "${voters[*]}")" controller.listener.names=CONTROLLER \
            "listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))" \
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT \
            initial.broker.registration.timeout.ms=300000 \
            offsets.topic.num.partitions=4 group.initial.rebalance.delay.ms=0 "$@" >"$settings"
        (kafka_class kafka.tools.StorageTool format --cluster-id aGlnaHdhdGVyLWNvbXBhcg --config "$settings") >"$log" 2>&1 ||
            die "cannot format Kafka's directory: $(tail -n 3 "$log")"
        at_exit+=(kill_kafka_nodes)
    fi
    (KAFKA_HEAP=${KAFKA_HEAP:-384m} KAFKA_LOG=${KAFKA_LOG:-warn} kafka_class kafka.Kafka "$settings") >>"$log" 2>&1 &
    kafka_node_pid[$node]=$!
}

# Sends signal $2 to Kafka node $1, and waits until it has exited.
stop_kafka_node() {
    kill "-$2" "${kafka_node_pid[$1]}" 2>/dev/null || true
    wait "${kafka_node_pid[$1]}" 2>/dev/null || true
    unset "kafka_node_pid[$1]"
}

kill_kafka_nodes() {
    local node
    for node in "${!kafka_node_pid[@]}"; do stop_kafka_node "$node" KILL; done
}

# shellcheck shell=bash
# Compares share groups with Kafka's. Sourced by kafka-diff, never run.

# Runs shares.py against the node and a Kafka on port $1, or its saved responses in KAFKA_ANSWERS.
compare_shares() {
    install_kafka
    if [ -z "${KAFKA_ANSWERS:-}" ]; then
        rm -rf "$work/kafka"
        start_compared_kafka "$1" share.coordinator.state.topic.num.partitions=4
    fi
    SAVED_ANSWERS=$python/shares.json "$python/bin/python" -B "$root/scripts/kafka/diff.d/shares.py" \
        "$kafka_folder/lib/kafka-clients-$kafka_release.jar" "${KAFKA_ANSWERS:-127.0.0.1:$1}" "$(addresses 3)" "${SHARE_SEEDS:-0..60}"
    stop_kafka
}

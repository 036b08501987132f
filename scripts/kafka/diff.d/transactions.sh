# shellcheck shell=bash
# Compares transactions with Kafka's. Sourced by kafka-diff, never run.

# Kafka allows the same timeouts as Highwater, and aborts as promptly.
transaction_kafka_settings=(transaction.max.timeout.ms=3600000 transaction.abort.timed.out.transaction.cleanup.interval.ms=100)

# Runs transactions.py against the node and $1, which is Kafka's address or its saved responses.
compare_transactions() {
    SAVED_ANSWERS=$python/transactions.json "$python/bin/python" -B "$root/scripts/kafka/diff.d/transactions.py" \
        "$1" "$(addresses 3)" "${TRANSACTION_SEEDS:-0..120}"
}

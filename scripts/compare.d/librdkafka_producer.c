// Publishes with librdkafka at its default settings. bench/src/compare/stock.rs describes the
// commands on standard input and the results on standard output.
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define FIRST_RECORD_TIMEOUT_MS 30000
#define QUEUE_FULL_WAIT_MS 10
#define RECORDS_PER_POLL 64

struct deliveries {
    long acknowledged;
    rd_kafka_resp_err_t error;
};

static void fail(const char *action, const char *reason) {
    fprintf(stderr, "librdkafka: cannot %s: %s\n", action, reason);
    exit(1);
}

static double now_seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void count_delivery(rd_kafka_t *producer, const rd_kafka_message_t *message, void *opaque) {
    (void)producer;
    struct deliveries *deliveries = opaque;
    if (message->err) {
        deliveries->error = message->err;
    } else {
        deliveries->acknowledged++;
    }
}

// Queues a copy of the value, as the language bindings do. Returns 0 if the queue is full.
static int try_send(rd_kafka_topic_t *topic, char *value, size_t bytes) {
    if (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, RD_KAFKA_MSG_F_COPY, value, bytes, NULL, 0, NULL) == 0) return 1;
    if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail("send", rd_kafka_err2str(rd_kafka_last_error()));
    return 0;
}

static void measure(const char *servers, const char *topic_name, size_t bytes, double seconds) {
    char reason[512];
    struct deliveries deliveries = {0};
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    if (rd_kafka_conf_set(settings, "bootstrap.servers", servers, reason, sizeof reason)) fail("set the servers", reason);
    rd_kafka_conf_set_opaque(settings, &deliveries);
    rd_kafka_conf_set_dr_msg_cb(settings, count_delivery);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, settings, reason, sizeof reason);
    if (!producer) fail("create a producer", reason);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, topic_name, NULL);
    if (!topic) fail("open the topic", rd_kafka_err2str(rd_kafka_last_error()));
    char *value = malloc(bytes);
    if (!value) fail("allocate a value", "out of memory");
    for (size_t i = 0; i < bytes; i++) value[i] = (char)rand();

    try_send(topic, value, bytes);
    if (rd_kafka_flush(producer, FIRST_RECORD_TIMEOUT_MS)) fail("deliver the first record", "timed out");
    deliveries.acknowledged = 0;
    double start = now_seconds(), elapsed = 0;
    while (elapsed < seconds && !deliveries.error) {
        int sent = 0;
        while (sent < RECORDS_PER_POLL && try_send(topic, value, bytes)) sent++;
        rd_kafka_poll(producer, sent < RECORDS_PER_POLL ? QUEUE_FULL_WAIT_MS : 0);
        elapsed = now_seconds() - start;
    }
    if (deliveries.error) fail("deliver a record", rd_kafka_err2str(deliveries.error));
    long acknowledged = deliveries.acknowledged;

    rd_kafka_purge(producer, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT);
    rd_kafka_poll(producer, 0);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(producer);
    free(value);
    printf("%ld %f\n", acknowledged, elapsed);
}

int main(void) {
    char servers[1024], topic[256];
    size_t bytes;
    double seconds;
    setlinebuf(stdout);
    printf("librdkafka %s\n", rd_kafka_version_str());
    while (scanf("%1023s %255s %zu %lf", servers, topic, &bytes, &seconds) == 4) measure(servers, topic, bytes, seconds);
    return feof(stdin) ? 0 : 1;
}

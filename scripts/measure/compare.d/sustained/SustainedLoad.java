import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.HdrHistogram.Recorder;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Default Kafka producers, and a consumer group that verifies what they publish. Each input line is
 * a JSON command and gets one line of JSON in response. One JVM serves all measurements, so that it
 * stays warm. Any failure ends the process.
 */
public final class SustainedLoad {
    private static final int VALUE_BYTES = 1024;
    private static final Duration POLL_INTERVAL = Duration.ofMillis(50);
    private static final Duration TIMEOUT = Duration.ofSeconds(120);
    /** Waking up for each event would take CPU time from the broker. */
    private static final long PACING_NANOS = 500_000;

    private final String topic;
    private final int partitions;
    private final Map<String, Object> settings;
    private final Admin admin;
    private final KafkaConsumer<byte[], byte[]> consumer;
    private final List<Publisher> publishers = new ArrayList<>();
    private final Thread reader = new Thread(this::read);
    private final Recorder ackNanos = new Recorder(3);
    private final Recorder deliveryNanos = new Recorder(3);
    private final LongAdder acknowledged = new LongAdder();
    private volatile boolean publishing = true;
    private volatile boolean reading = true;
    private long received;
    private long sampledAt = System.nanoTime();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var json = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        SustainedLoad load = null;
        try {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                JsonNode request = json.readTree(line);
                Map<String, Number> response = Map.of();
                switch (request.get("command").asText()) {
                    case "create" -> load = new SustainedLoad(request);
                    case "start" -> load.start(request);
                    case "sample" -> response = load.sample();
                    case "stop" -> response = load.stop();
                    case "delete" -> load.delete();
                    default -> throw new IllegalArgumentException("unknown command: " + line);
                }
                System.out.println(json.writeValueAsString(response));
            }
        } catch (Exception error) {
            fail(error);
        }
        System.exit(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    /** Creates the topic, and waits until the consumer has reached the leader of every partition. */
    private SustainedLoad(JsonNode request) throws Exception {
        topic = request.get("topic").asText();
        partitions = request.get("partitions").asInt();
        settings = Map.of("bootstrap.servers", request.get("servers").asText());
        var topicSettings = new HashMap<String, String>();
        request.get("settings").properties().forEach(entry -> topicSettings.put(entry.getKey(), entry.getValue().asText()));
        admin = Admin.create(settings);
        var newTopic = new NewTopic(topic, partitions, request.get("replicas").shortValue());
        admin.createTopics(List.of(newTopic.configs(topicSettings))).all().get();

        var consumerSettings = new HashMap<>(settings);
        consumerSettings.put("group.id", topic);
        consumer = new KafkaConsumer<>(consumerSettings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        pollUntil("the assignment", () -> consumer.assignment().size() == partitions);
        consumer.assignment().forEach(partition -> consumer.position(partition, TIMEOUT));
    }

    /** Passes a first event through every partition, and then starts the load. A rate of 0 is unlimited. */
    private void start(JsonNode request) {
        int count = request.get("producers").asInt();
        long rate = request.get("rate").asLong();
        for (int index = 0; index < count; index++) {
            var publisher = new Publisher(index, rate == 0 ? 0 : 1e9 * count / rate, request.get("keyed").asBoolean());
            publishers.add(publisher);
            for (int partition = 0; partition < partitions; partition++) {
                publisher.send(partition, System.nanoTime());
            }
        }
        drain();
        reader.start();
        publishers.forEach(Thread::start);
    }

    /** Returns the figures of the acknowledgements and deliveries since the previous sample. */
    private Map<String, Number> sample() {
        long previous = sampledAt;
        sampledAt = System.nanoTime();
        var acks = ackNanos.getIntervalHistogram();
        var deliveries = deliveryNanos.getIntervalHistogram();
        double seconds = (sampledAt - previous) / 1e9;
        return Map.of(
                "rate", acks.getTotalCount() / seconds,
                "read_rate", deliveries.getTotalCount() / seconds,
                "ack_p50_ms", acks.getValueAtPercentile(50) / 1e6,
                "ack_p99_ms", acks.getValueAtPercentile(99) / 1e6,
                "e2e_p50_ms", deliveries.getValueAtPercentile(50) / 1e6,
                "e2e_p99_ms", deliveries.getValueAtPercentile(99) / 1e6);
    }

    private Map<String, Number> stop() throws InterruptedException {
        publishing = false;
        for (Publisher publisher : publishers) {
            publisher.join();
        }
        reading = false;
        reader.join();
        drain();
        publishers.forEach(publisher -> publisher.producer.close());
        consumer.close();
        return Map.of("published_bytes", received * VALUE_BYTES);
    }

    private void delete() throws Exception {
        admin.deleteTopics(List.of(topic)).all().get();
        admin.close();
        System.gc();
    }

    /** Waits until every event is acknowledged and received. The other threads must not be running. */
    private void drain() {
        publishers.forEach(publisher -> publisher.producer.flush());
        pollUntil(acknowledged + " acknowledged events", () -> received >= acknowledged.sum());
        if (received != acknowledged.sum()) {
            throw new IllegalStateException("received " + received + " events, but " + acknowledged + " were acknowledged");
        }
    }

    private void pollUntil(String what, BooleanSupplier isDone) {
        long begin = System.nanoTime();
        while (!isDone.getAsBoolean()) {
            if (System.nanoTime() - begin > TIMEOUT.toNanos()) {
                throw new IllegalStateException("timed out waiting for " + what + "; received " + received + " events");
            }
            poll();
        }
    }

    private void read() {
        while (reading) {
            poll();
        }
    }

    private void poll() {
        var events = consumer.poll(POLL_INTERVAL);
        long arrival = System.nanoTime();
        for (var event : events) {
            var value = ByteBuffer.wrap(event.value());
            long[] lastReceived = publishers.get(value.getInt()).lastReceived;
            long sequence = value.getLong();
            if (sequence <= lastReceived[event.partition()]) {
                throw new IllegalStateException(
                        "duplicate or reordered event at offset " + event.offset() + " of partition " + event.partition());
            }
            lastReceived[event.partition()] = sequence;
            deliveryNanos.recordValue(arrival - value.getLong());
        }
        received += events.count();
    }

    /** A producer whose values begin with its index, a sequence number and the time they were due. */
    private final class Publisher extends Thread {
        final KafkaProducer<byte[], byte[]> producer =
                new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        /** The last sequence number that the consumer received from each partition. */
        final long[] lastReceived = new long[partitions];
        private final int index;
        private final double intervalNanos;
        private final SplittableRandom random;
        // The producer copies both before `send` returns.
        private final byte[] key;
        private final ByteBuffer value = ByteBuffer.allocate(VALUE_BYTES);
        private long sequence;

        Publisher(int index, double intervalNanos, boolean keyed) {
            this.index = index;
            this.intervalNanos = intervalNanos;
            key = keyed ? new byte[Long.BYTES] : null;
            random = new SplittableRandom(index);
            random.nextBytes(value.array());
        }

        @Override
        public void run() {
            long begin = System.nanoTime();
            long sent = 0;
            while (publishing) {
                long now = System.nanoTime();
                long due = intervalNanos == 0 ? now : begin + (long) (sent * intervalNanos);
                if (due > now) {
                    LockSupport.parkNanos(PACING_NANOS);
                } else {
                    send(null, due);
                    sent++;
                }
            }
        }

        void send(Integer partition, long due) {
            if (key != null) {
                random.nextBytes(key);
            }
            value.clear().putInt(index).putLong(++sequence).putLong(due);
            producer.send(new ProducerRecord<>(topic, partition, key, value.array()), (metadata, error) -> {
                if (error != null) {
                    fail(error);
                }
                ackNanos.recordValue(System.nanoTime() - due);
                acknowledged.increment();
            });
        }
    }
}

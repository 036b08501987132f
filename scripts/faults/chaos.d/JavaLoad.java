import java.io.IOException;
import java.io.PrintWriter;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java producers and consumers of a chaos round. The arguments and control files are those of
 * librdkafka_load.py; history.py describes the output.
 */
public final class JavaLoad {
    private static final String CLIENT = "java";
    /** The load stops by itself if the script that controls it has died. */
    private static final long LIFETIME_MS_MAX = 1_800_000;
    private static final int DELIVERY_TIMEOUT_MS = 300_000;
    private static final int BATCHES_PER_PARTITION = 4;
    private static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final String protocol;
    private final Path folder;
    private final PrintWriter history;
    private final AtomicInteger ids = new AtomicInteger();
    /** By subscription and partition, the offset after the highest one that was read. */
    private final Map<String, AtomicLongArray> reached = new HashMap<>();

    interface Task {
        void run() throws Exception;
    }

    private JavaLoad(String[] arguments) throws IOException {
        bootstrap = arguments[0];
        topic = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        protocol = arguments[3];
        folder = Path.of(arguments[4]);
        history = new PrintWriter(Files.newBufferedWriter(folder.resolve(CLIENT + ".history")), true);
        for (var kind : List.of("group", "assign-long", "assign-short")) {
            reached.put(kind, new AtomicLongArray(partitions));
        }
    }

    public static void main(String[] arguments) throws Exception {
        var load = spawn(new JavaLoad(arguments)::run);
        load.join(LIFETIME_MS_MAX);
        if (load.isAlive()) {
            System.err.println("the round did not finish within " + LIFETIME_MS_MAX + " ms");
            System.exit(1);
        }
    }

    /** Runs a task in a thread. Its failure terminates the process, which fails the round. */
    static Thread spawn(Task task) {
        var thread = new Thread(() -> {
            try {
                task.run();
            } catch (Throwable error) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        thread.start();
        return thread;
    }

    private static int random(int from, int to) {
        return ThreadLocalRandom.current().nextInt(from, to);
    }

    private void run() throws Exception {
        var producers = List.of(spawn(this::produceLongLived), spawn(this::produceShortLived));
        var consumers = List.of(
                spawn(() -> consume("group", LIFETIME_MS_MAX)),
                spawn(() -> consumeShortLived("group")),
                spawn(() -> consume("assign-long", LIFETIME_MS_MAX)),
                spawn(() -> consumeShortLived("assign-short")));
        for (var offsets : reached.values()) {
            while (IntStream.range(0, partitions).allMatch(it -> offsets.get(it) == 0)) {
                Thread.sleep(100);
            }
        }
        Files.createFile(folder.resolve(CLIENT + ".ready"));
        for (var thread : producers) thread.join();
        Files.createFile(folder.resolve(CLIENT + ".flushed"));
        for (var thread : consumers) thread.join();
    }

    private void record(Object... fields) {
        history.println(Arrays.stream(fields).map(String::valueOf).collect(Collectors.joining("\t")));
    }

    private boolean isProducing() {
        return !Files.exists(folder.resolve("stop"));
    }

    private boolean isDrained(String kind) throws IOException {
        var path = folder.resolve("ends");
        if (!Files.exists(path)) return false;
        var ends = Files.readAllLines(path);
        return IntStream.range(0, partitions)
                .allMatch(it -> reached.get(kind).get(it) >= Long.parseLong(ends.get(it)));
    }

    private Map<String, Object> commonSettings() {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("metric.reporters", "");
        // Notice a node that is cut off or stopped well before the fault ends.
        settings.put("request.timeout.ms", 10_000);
        settings.put("socket.connection.setup.timeout.ms", 3000);
        settings.put("socket.connection.setup.timeout.max.ms", 3000);
        return settings;
    }

    private KafkaProducer<String, String> producer(int lingerMs, int batchBytes) {
        var settings = commonSettings();
        settings.put("enable.idempotence", true);
        settings.put("delivery.timeout.ms", DELIVERY_TIMEOUT_MS);
        settings.put("max.block.ms", DELIVERY_TIMEOUT_MS);
        settings.put("compression.type", CODECS.get(random(0, CODECS.size())));
        settings.put("linger.ms", lingerMs);
        settings.put("batch.size", batchBytes);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private void send(KafkaProducer<String, String> producer, String key, int partition) {
        var value = Integer.toHexString(random(0, Integer.MAX_VALUE)).repeat(random(1, 13));
        long timestampMs = System.currentTimeMillis();
        record("send", partition, key, value, timestampMs);
        producer.send(new ProducerRecord<>(topic, partition, timestampMs, key, value), (metadata, error) -> {
            if (error == null) record("ack", key, metadata.offset());
            else record("fail", key, error.getClass().getSimpleName());
        });
    }

    private void produceLongLived() throws InterruptedException {
        var name = CLIENT + "-long-" + ids.incrementAndGet();
        try (var producer = producer(5, 16_384)) {
            for (int sequence = 0; isProducing(); Thread.sleep(200)) {
                int partition = random(0, partitions);
                for (int count = 0; count < 5; count++) send(producer, name + ":" + sequence++, partition);
            }
        }
    }

    /** Pipelines a new producer's first batches, whose sequence no leader has seen yet. */
    private void produceShortLived() throws InterruptedException {
        while (isProducing()) {
            var name = CLIENT + "-short-" + ids.incrementAndGet();
            try (var producer = producer(0, 0)) {
                for (int sequence = 0; sequence < BATCHES_PER_PARTITION * partitions; sequence++) {
                    send(producer, name + ":" + sequence, sequence % partitions);
                }
            }
            Thread.sleep(random(200, 1800));
        }
    }

    /** Runs one consumer, which starts at the committed offsets of its subscription. */
    private void consume(String kind, long lifetimeMs) throws IOException {
        var subscription = CLIENT + "-" + kind;
        var name = subscription + "-" + ids.incrementAndGet();
        var settings = commonSettings();
        // A member of the previous round may linger, and it uses the other group protocol.
        settings.put("group.id", subscription + "-" + topic);
        settings.put("auto.offset.reset", "earliest");
        settings.put("auto.commit.interval.ms", 1000);
        settings.put("allow.auto.create.topics", false);
        if (kind.equals("group") && protocol.equals("consumer")) {
            settings.put("group.protocol", "consumer");
        } else {
            settings.put("session.timeout.ms", 10_000);
            settings.put("heartbeat.interval.ms", 1000);
        }
        var listener = new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                for (var it : assigned) record("start", subscription, name, it.partition());
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}
        };
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        if (kind.equals("group")) {
            consumer.subscribe(List.of(topic), listener);
        } else {
            var all = IntStream.range(0, partitions).mapToObj(it -> new TopicPartition(topic, it)).toList();
            listener.onPartitionsAssigned(all);
            consumer.assign(all);
        }
        long started = System.nanoTime();
        while ((System.nanoTime() - started) / 1_000_000 < lifetimeMs && !isDrained(kind)) {
            try {
                for (var it : consumer.poll(Duration.ofMillis(200))) {
                    record("read", subscription, name, it.partition(), it.offset(), it.key(), it.value(), it.timestamp());
                    reached.get(kind).accumulateAndGet(it.partition(), it.offset() + 1, Math::max);
                }
            } catch (RetriableException error) {
                System.err.println(name + ": " + error);
            }
        }
        consumer.close();
    }

    private void consumeShortLived(String kind) throws IOException, InterruptedException {
        while (!isDrained(kind)) {
            consume(kind, random(2000, 6000));
            Thread.sleep(random(0, 2000));
        }
    }
}

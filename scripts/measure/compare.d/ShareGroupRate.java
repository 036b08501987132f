import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.internals.AppInfoParser;

/**
 * Measures how fast a share group drains a topic with one partition. bench/src/compare/queues/kafka.rs
 * describes the commands on standard input and the results on standard output.
 *
 * <p>The workers join before the topic is filled, so that the time to join is not measured. They
 * acknowledge implicitly, which is the default: each fetch acknowledges the previous one's records.
 */
public final class ShareGroupRate {
    /** About as large as Highwater's batches. The broker hands out whole batches. */
    private static final int BATCH_BYTES = 1_000_000;
    /** The last acknowledgements travel with a fetch that finds nothing, and are confirmed after this wait. */
    private static final int FETCH_WAIT_MS = 10;
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(FETCH_WAIT_MS);
    private static final Duration PROBE_INTERVAL = Duration.ofMillis(20);
    private static final Duration TIMEOUT = Duration.ofMinutes(2);

    private final String server;
    /** Also the name of the group. */
    private final String topic;
    private final int eventBytes;
    private final int workerCount;
    private final int prefetch;
    private final CountDownLatch joined;
    private final CountDownLatch filled = new CountDownLatch(1);
    private final CountDownLatch drained = new CountDownLatch(1);
    private final AtomicLong unconfirmed = new AtomicLong();
    /** The records before this offset are probes. */
    private volatile long firstOffset = Long.MAX_VALUE;

    private ShareGroupRate(String server, String topic, int eventBytes, int workerCount, int prefetch) {
        this.server = server;
        this.topic = topic;
        this.eventBytes = eventBytes;
        this.workerCount = workerCount;
        this.prefetch = prefetch;
        joined = new CountDownLatch(workerCount);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        System.out.println("Kafka's Java share consumer " + AppInfoParser.getVersion());
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] fields = line.split(" ");
            var turn = new ShareGroupRate(
                fields[0], fields[1], Integer.parseInt(fields[2]), Integer.parseInt(fields[5]), Integer.parseInt(fields[6]));
            System.out.println(turn.measure(Double.parseDouble(fields[3]), Integer.parseInt(fields[4])));
        }
    }

    /** Exits from any thread. The clients only log what their callbacks throw. */
    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private static void check(boolean condition, String failure) {
        if (!condition) throw new IllegalStateException(failure);
    }

    private String measure(double fillSeconds, int eventsMax) throws Exception {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", server))) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            var workers = new ArrayList<Worker>();
            for (int i = 0; i < workerCount; i++) workers.add(new Worker());
            workers.forEach(Thread::start);
            int events = fill(fillSeconds, eventsMax);
            unconfirmed.set(events);

            long startNs = System.nanoTime();
            filled.countDown();
            check(drained.await(TIMEOUT.toSeconds(), TimeUnit.SECONDS), "the acknowledgements were not confirmed");
            double seconds = (System.nanoTime() - startNs) / 1e9;

            var arrived = new BitSet();
            long deliveries = 0;
            for (var worker : workers) {
                worker.join();
                arrived.or(worker.arrived);
                deliveries += worker.deliveries;
            }
            check(arrived.nextClearBit(0) == events, "an event did not arrive");
            check(deliveries == events, "an event arrived twice");
            admin.deleteTopics(List.of(topic)).all().get();
            return events + " " + seconds;
        }
    }

    /** Publishes empty probes until every worker has received one, and then the events. Returns their number. */
    private int fill(double seconds, int eventsMax) throws Exception {
        byte[] value = new byte[eventBytes];
        new Random(1).nextBytes(value);
        Map<String, Object> settings = Map.of("bootstrap.servers", server, "batch.size", BATCH_BYTES, "linger.ms", 100);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            long startNs = System.nanoTime();
            long lastProbe;
            do {
                check(System.nanoTime() - startNs < TIMEOUT.toNanos(), "a worker did not join the group");
                var probe = producer.send(new ProducerRecord<>(topic, new byte[0]));
                producer.flush();
                lastProbe = probe.get().offset();
            } while (!joined.await(PROBE_INTERVAL.toMillis(), TimeUnit.MILLISECONDS));
            firstOffset = lastProbe + 1;

            int events = 0;
            for (startNs = System.nanoTime(); events < eventsMax && System.nanoTime() - startNs < seconds * 1e9; events++) {
                producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> {
                    if (error != null) fail(error);
                });
            }
            return events;
        }
    }

    private void countConfirmed(Map<TopicIdPartition, Set<Long>> offsets, Exception error) {
        if (error != null) fail(error);
        long first = firstOffset;
        long events = 0;
        for (var ofPartition : offsets.values()) {
            for (long offset : ofPartition) {
                if (offset >= first) events++;
            }
        }
        if (events > 0 && unconfirmed.addAndGet(-events) <= 0) drained.countDown();
    }

    private final class Worker extends Thread {
        /** The events that this worker has received, by their distance from the first. */
        final BitSet arrived = new BitSet();
        long deliveries;

        @Override
        public void run() {
            Map<String, Object> settings = Map.of(
                "bootstrap.servers", server, "group.id", topic, "max.poll.records", prefetch, "fetch.max.wait.ms", FETCH_WAIT_MS);
            try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                consumer.setAcknowledgementCommitCallback(ShareGroupRate.this::countConfirmed);
                consumer.subscribe(List.of(topic));
                while (consumer.poll(POLL_TIMEOUT).isEmpty()) continue;
                consumer.commitSync();
                joined.countDown();
                filled.await();
                long first = firstOffset;
                while (drained.getCount() > 0) {
                    for (var record : consumer.poll(POLL_TIMEOUT)) {
                        if (record.offset() < first) continue;
                        check(record.value().length == eventBytes, "an event has the wrong size");
                        arrived.set((int) (record.offset() - first));
                        deliveries++;
                    }
                }
            } catch (InterruptedException error) {
                fail(error);
            }
        }
    }
}

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.AppInfoParser;

/**
 * Measures transactions with Kafka's Java producer at its default settings.
 *
 * <pre>
 * TransactionRates commits ROUNDS SECONDS REPLICAS NAME SERVERS [NAME SERVERS]...
 * TransactionRates throughput ROUNDS SECONDS REPLICAS SERVERS
 * </pre>
 *
 * <p>The sides take turns, and each round starts with another one. Ratios are taken within a round,
 * so that they hold when the machine's speed drifts.
 */
public final class TransactionRates {
    private static final int PARTITIONS = 3;
    private static final int RECORDS_PER_TRANSACTION = 10;
    private static final int SMALL_BYTES = 100;
    private static final int LARGE_BYTES = 1024;
    private static final Duration COMMIT_INTERVAL = Duration.ofMillis(100);
    /** Small transactions give the JIT compilers of the client and of Kafka few calls per second. */
    private static final Duration COMMITS_WARM_UP = Duration.ofSeconds(15);
    private static final Duration THROUGHPUT_WARM_UP = Duration.ofSeconds(4);
    /** Bounds disk use. */
    private static final Map<String, String> TOPIC_SETTINGS = Map.of("retention.bytes", "" + (128 << 20));

    /** Runs until {@code System.nanoTime()} reaches the deadline, and returns what it completed. */
    private interface Workload {
        long runUntil(long deadlineNs) throws Exception;
    }

    private record Side(String name, Workload workload) {
        double ratePerSecond(Duration time) throws Exception {
            long startNs = System.nanoTime();
            return workload.runUntil(startNs + time.toNanos()) * 1e9 / (System.nanoTime() - startNs);
        }
    }

    private final int rounds;
    private final Duration turn;
    private final short replicas;

    private TransactionRates(int rounds, Duration turn, short replicas) {
        this.rounds = rounds;
        this.turn = turn;
        this.replicas = replicas;
    }

    public static void main(String[] args) throws Exception {
        var rates = new TransactionRates(
            Integer.parseInt(args[1]), Duration.ofSeconds(Long.parseLong(args[2])), Short.parseShort(args[3]));
        switch (args[0]) {
            case "commits" -> rates.compareCommits(Arrays.copyOfRange(args, 4, args.length));
            case "throughput" -> {
                rates.compareThroughput(args[4], SMALL_BYTES);
                rates.compareThroughput(args[4], LARGE_BYTES);
            }
            default -> throw new IllegalArgumentException("unknown measurement " + args[0]);
        }
    }

    private void compareCommits(String[] namesAndServers) throws Exception {
        var sides = new ArrayList<Side>();
        for (int i = 0; i < namesAndServers.length; i += 2) {
            var publisher = new Publisher(namesAndServers[i + 1], "commits", SMALL_BYTES, true);
            sides.add(new Side(namesAndServers[i], publisher::commitSmallTransactions));
        }
        compare("Transactions per second: %d records of %d bytes to %d partitions"
            .formatted(RECORDS_PER_TRANSACTION, SMALL_BYTES, PARTITIONS), COMMITS_WARM_UP, sides);
    }

    private void compareThroughput(String servers, int bytes) throws Exception {
        var transactional = new Publisher(servers, "transactional-" + bytes, bytes, true);
        var plain = new Publisher(servers, "plain-" + bytes, bytes, false);
        compare("Records per second: %d bytes to %d partitions".formatted(bytes, PARTITIONS), THROUGHPUT_WARM_UP, List.of(
            new Side("a commit every " + COMMIT_INTERVAL.toMillis() + " ms", transactional::commitPeriodically),
            new Side("without transactions", plain::sendAndFlush)));
    }

    /** Prints each side's rate, and the ratio of the first side's rate to it. */
    private void compare(String title, Duration warmUp, List<Side> sides) throws Exception {
        for (var side : sides) side.ratePerSecond(warmUp);
        var rates = new double[sides.size()][rounds];
        for (int round = 0; round < rounds; round++) {
            for (int position = 0; position < sides.size(); position++) {
                int side = (round + position) % sides.size();
                rates[side][round] = sides.get(side).ratePerSecond(turn);
            }
        }
        System.out.printf("%n%s, replication factor %d%nOne Java producer %s; median (range) of %d rounds of %d s%n",
            title, replicas, AppInfoParser.getVersion(), rounds, turn.toSeconds());
        for (int side = 0; side < sides.size(); side++) {
            double[] own = rates[side];
            var row = "  %-26s %-36s".formatted(sides.get(side).name(), summary("%,.0f", own));
            if (side > 0) {
                double[] ratios = IntStream.range(0, rounds).mapToDouble(round -> rates[0][round] / own[round]).toArray();
                row += "first row / this row: " + summary("%.2f", ratios);
            }
            System.out.println(row.stripTrailing());
        }
    }

    private static String summary(String format, double[] values) {
        double[] sorted = Arrays.stream(values).sorted().toArray();
        int last = sorted.length - 1;
        double median = (sorted[last / 2] + sorted[(last + 1) / 2]) / 2;
        return (format + " (" + format + " to " + format + ")").formatted(median, sorted[0], sorted[last]);
    }

    /** A producer with a topic of its own. Its workloads count only what was acknowledged. */
    private final class Publisher {
        private final String topic;
        private final byte[] value;
        private final KafkaProducer<byte[], byte[]> producer;
        private final AtomicReference<Exception> failure = new AtomicReference<>();
        private final Callback recordFailure = (metadata, error) -> {
            if (error != null) failure.set(error);
        };

        Publisher(String servers, String topic, int bytes, boolean transactional) throws Exception {
            this.topic = topic;
            value = new byte[bytes];
            new Random(1).nextBytes(value);
            var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", servers));
            try (var admin = Admin.create(settings)) {
                admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, replicas).configs(TOPIC_SETTINGS))).all().get();
            }
            if (transactional) settings.put("transactional.id", topic);
            producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            if (transactional) producer.initTransactions();
        }

        long commitSmallTransactions(long deadlineNs) {
            long transactions = 0;
            for (; System.nanoTime() - deadlineNs < 0; transactions++) {
                producer.beginTransaction();
                for (int record = 0; record < RECORDS_PER_TRANSACTION; record++) send(record);
                producer.commitTransaction();
            }
            return transactions;
        }

        /** The interval runs from the start of one commit to the start of the next. */
        long commitPeriodically(long deadlineNs) {
            long records = 0;
            long commitNs = System.nanoTime();
            while (System.nanoTime() - deadlineNs < 0) {
                producer.beginTransaction();
                records += sendUntil(commitNs + COMMIT_INTERVAL.toNanos());
                commitNs = System.nanoTime();
                producer.commitTransaction();
            }
            return records;
        }

        long sendAndFlush(long deadlineNs) throws Exception {
            long records = sendUntil(deadlineNs);
            producer.flush();
            if (failure.get() != null) throw failure.get();
            return records;
        }

        private long sendUntil(long deadlineNs) {
            long records = 0;
            while (System.nanoTime() - deadlineNs < 0) send(records++);
            return records;
        }

        private void send(long record) {
            producer.send(new ProducerRecord<>(topic, (int) (record % PARTITIONS), null, value), recordFailure);
        }
    }
}

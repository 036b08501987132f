import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.stream.LongStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Moves an exactly-once program from Kafka to Highwater with a mirror, whose nodes are killed while
 * they copy. The input has markers and aborted events, so a renumbered copy would miscount.
 */
final class Migration {
    private static final int EVENTS_PER_TRANSACTION = 50;
    /** Enough events to reach every partition. */
    private static final int EVENTS_PER_PHASE = 400;

    private final Cluster kafka;
    private final Cluster highwater;
    private final CountScenario before;
    private final CountScenario after;
    private volatile long sent;
    private volatile long sendUntil = Long.MAX_VALUE;

    Migration(Cluster kafka, Cluster highwater, Function<Cluster, CountScenario> scenario) {
        this.kafka = kafka;
        this.highwater = highwater;
        before = scenario.apply(kafka);
        after = scenario.apply(highwater);
    }

    /** Returns the faults. */
    List<String> run() throws Exception {
        before.createTopics(1);
        var programs = before.startCounting();
        var sender = Driver.background(() -> send(kafka));
        awaitOutputs(kafka, programs, EVENTS_PER_PHASE);

        Nodes.runCli("mirror create kafka --topics *");
        for (int node : Nodes.ALL) Nodes.crash(List.of(node));
        Nodes.crash(Nodes.ALL);
        awaitOutputs(kafka, programs, sent);

        // The program stops under load, so it must resume in the middle of its input.
        for (var program : programs) program.stop();
        sendUntil = sent + EVENTS_PER_PHASE;
        sender.join();
        Nodes.runCli("mirror promote kafka");
        var faults = new ArrayList<String>();
        for (var topic : List.of(CountScenario.INPUT, CountScenario.OUTPUT)) {
            if (!contents(kafka, topic).equals(contents(highwater, topic))) faults.add("the copy of " + topic + " differs");
        }
        long mirrored = sent;
        int countedOnKafka = kafka.read(CountScenario.OUTPUT).size();

        programs = after.startCounting();
        sendUntil = sent + EVENTS_PER_PHASE;
        send(highwater);
        awaitOutputs(highwater, programs, sent);
        highwater.awaitQuiet(CountScenario.OUTPUT);
        var events = highwater.read(CountScenario.OUTPUT).stream().map(after::eventOf).sorted().toList();
        System.out.printf("%d events, %d of them mirrored; %d outputs, %d of them mirrored%n", sent, mirrored, events.size(), countedOnKafka);
        if (!events.equals(LongStream.range(0, sent).boxed().toList())) faults.add("there is not exactly one output for each event");
        faults.addAll(after.faults());
        return faults;
    }

    /** Publishes the events below {@code sendUntil}. Every fourth transaction is aborted and repeated. */
    private Void send(Cluster cluster) throws Exception {
        var settings = Map.<String, Object>of("bootstrap.servers", cluster.servers, "transactional.id", "input");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (int transaction = 0; sent < sendUntil; transaction++) {
                long end = sent + EVENTS_PER_TRANSACTION;
                producer.beginTransaction();
                for (long event = sent; event < end; event++) {
                    producer.send(new ProducerRecord<>(CountScenario.INPUT, "event-" + event, CountScenario.wordOf(event)));
                }
                producer.flush();
                if (transaction % 4 == 0) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    sent = end;
                }
                Thread.sleep(Cluster.POLL.toMillis());
            }
        }
        return null;
    }

    private static void awaitOutputs(Cluster cluster, List<Program> programs, long count) throws Exception {
        try (var reader = cluster.reader(List.of(CountScenario.OUTPUT))) {
            long[] missing = {count};
            Wait.require(cluster.servers + " has " + count + " outputs", () -> {
                programs.forEach(Program::requireAlive);
                for (int polled = 1; polled > 0 && missing[0] > 0; missing[0] -= polled) polled = reader.poll(Cluster.POLL).count();
                return missing[0] <= 0;
            });
        }
    }

    private static List<String> contents(Cluster cluster, String topic) throws Exception {
        return cluster.read(topic).stream()
            .map(it -> "%d %d %d %s %s".formatted(it.partition(), it.offset(), it.timestamp(), it.key(), it.value()))
            .sorted()
            .toList();
    }
}

import java.lang.ProcessBuilder.Redirect;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs every command of Kafka's {@code kafka-transactions} on one committed and two open
 * transactions, after all nodes were killed. Each producer writes its ID to both partitions.
 */
final class TransactionsTool {
    private static final String TOPIC = "held";
    private static final int PARTITIONS = 2;
    /** Longer than the check, so that only the tool can end the open transactions. */
    private static final Duration TIMEOUT = Duration.ofMinutes(15);

    private final Cluster cluster;
    private final Path log;
    private final List<String> faults = new ArrayList<>();

    TransactionsTool(Cluster cluster, Path folder) {
        this.cluster = cluster;
        log = folder.resolve("kafka-transactions.log");
    }

    /** Returns the faults. */
    List<String> run() throws Exception {
        cluster.createTopic(TOPIC, PARTITIONS, 3, Map.of());
        begin("committed").commitTransaction();
        // Waits for the markers, so that the open transactions start at offsets 2 and 3.
        cluster.read(TOPIC);
        var aborted = begin("aborted");
        var terminated = begin("terminated");
        Nodes.crash(Nodes.ALL);

        checkOpenTransactions();
        run("abort --topic %s --partition 0 --start-offset 2".formatted(TOPIC));
        run("forceTerminateTransaction --transactionalId terminated");
        // The abort named one partition, and must have released the other too.
        expect("the committed records", cluster.read(TOPIC).stream().map(ConsumerRecord::value).toList(), List.of("committed", "committed"));
        expect("whether the aborted producer can commit", commits(aborted), false);
        expect("whether the terminated producer can commit", commits(terminated), false);
        expectRows("describe-producers --topic %s --partition 1".formatted(TOPIC), "CurrentTransactionStartOffset", "None", "None", "None");
        Wait.require("the aborted transaction is complete",
            () -> rows("describe --transactional-id aborted", "TransactionState").equals(List.of("CompleteAbort")));
        System.out.println(faults.size() + " wrong results");
        return faults;
    }

    private void checkOpenTransactions() throws Exception {
        expectRows("list", "TransactionalId TransactionState", "aborted Ongoing", "committed CompleteCommit", "terminated Ongoing");
        expectRows("list --transactional-id-pattern (ab|co).*", "TransactionalId", "aborted", "committed");
        expectRows("list --duration-filter " + TIMEOUT.toMillis(), "TransactionalId");
        expectRows("describe --transactional-id aborted", "TransactionState TransactionTimeoutMs", "Ongoing " + TIMEOUT.toMillis());

        var described = rows("describe --transactional-id aborted", "ProducerId ProducerEpoch TopicPartitions").get(0).split(" ");
        expect("the partitions", Arrays.stream(described[2].split(",")).sorted().toList(), List.of(TOPIC + "-0", TOPIC + "-1"));
        var command = "describe-producers --topic %s --partition 0".formatted(TOPIC);
        expectRows(command, "CurrentTransactionStartOffset", "2", "3", "None");
        var producers = rows(command, "ProducerId ProducerEpoch LastSequence CurrentTransactionStartOffset");
        if (!producers.contains(described[0] + " " + described[1] + " 0 2")) {
            faults.add("describe and describe-producers disagree: " + List.of(described) + " and " + producers);
        }

        // With a timeout of 0 the tool suspects every open transaction, and asks its coordinator.
        expectRows("find-hanging --max-transaction-timeout 0 --topic " + TOPIC, "ProducerId");
        for (int node : Nodes.ALL) expectRows("find-hanging --max-transaction-timeout 0 --broker-id " + node, "ProducerId");
    }

    /** Returns a producer with an open transaction, which has written to every partition. */
    private KafkaProducer<String, String> begin(String id) throws Exception {
        var producer = new KafkaProducer<>(
            Map.<String, Object>of("bootstrap.servers", cluster.servers, "transactional.id", id, "transaction.timeout.ms", (int) TIMEOUT.toMillis()),
            new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        for (int partition = 0; partition < PARTITIONS; partition++) producer.send(new ProducerRecord<>(TOPIC, partition, null, id)).get();
        return producer;
    }

    private static boolean commits(KafkaProducer<String, String> producer) {
        try {
            producer.commitTransaction();
            return true;
        } catch (TimeoutException outcomeUnknown) {
            throw outcomeUnknown;
        } catch (KafkaException rejected) {
            return false;
        }
    }

    private void expectRows(String command, String columns, String... expected) throws Exception {
        expect(columns + " of '" + command + "'", rows(command, columns), List.of(expected));
    }

    private void expect(String what, Object actual, Object expected) {
        if (!actual.equals(expected)) faults.add(what + ": expected " + expected + ", but found " + actual);
    }

    /** Runs a command that prints a table, and returns these columns of its rows, sorted. */
    private List<String> rows(String command, String columns) throws Exception {
        var lines = run(command).lines().map(line -> line.strip().split("\\s*\t\\s*")).toList();
        var header = List.of(lines.get(0));
        return lines.stream().skip(1)
            .map(row -> Arrays.stream(columns.split(" ")).map(column -> row[header.indexOf(column)]).collect(Collectors.joining(" ")))
            .sorted()
            .toList();
    }

    /** Runs a command of the tool, which must succeed, and returns its output. */
    private String run(String command) throws Exception {
        var arguments = new ArrayList<>(List.of(
            "java", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", System.getProperty("tools.class.path"),
            "org.apache.kafka.tools.TransactionsCommand", "--bootstrap-server", cluster.servers));
        arguments.addAll(List.of(command.split(" ")));
        var process = new ProcessBuilder(arguments).redirectError(Redirect.appendTo(log.toFile())).start();
        var output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        if (process.waitFor() != 0) throw new IllegalStateException("kafka-transactions " + command + " failed; see " + log);
        return output;
    }
}

import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A worker of transaction_load.py that uses the Java client, and so version 2 of the transaction
 * protocol. The arguments and the output are those of librdkafka_transactions.py.
 */
public final class JavaTransactions {
    private static final int ABORT_PERCENT = 20;
    private static final int TRANSACTION_TIMEOUT_MS = 10_000;
    /** Longer than any fault, so that no call has to be repeated. */
    private static final int CALL_TIMEOUT_MS = 300_000;
    private static final int RECORD_INTERVAL_MS = 60;
    private static final int COPY_INTERVAL_MS = 300;

    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final Path folder;
    private final String name;
    private final FileOutputStream history;

    private JavaTransactions(String[] arguments) throws IOException {
        bootstrap = arguments[0];
        topic = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        folder = Path.of(arguments[3]);
        name = arguments[4];
        history = new FileOutputStream(folder.resolve(name + ".history").toFile());
    }

    public static void main(String[] arguments) throws Exception {
        var worker = new JavaTransactions(arguments);
        var transactionalId = arguments[5];
        var copier = JavaLoad.spawn(() -> worker.untilFatal(() -> worker.copy(transactionalId + "-copy")));
        JavaLoad.spawn(() -> worker.untilFatal(() -> worker.transfer(transactionalId))).join();
        worker.record("stopped");
        copier.join();
    }

    private static int random(int from, int to) {
        return ThreadLocalRandom.current().nextInt(from, to);
    }

    private void record(Object... fields) throws IOException {
        var line = Arrays.stream(fields).map(String::valueOf).collect(Collectors.joining("\t", "", "\n"));
        history.write(line.getBytes(StandardCharsets.UTF_8));
    }

    private void untilFatal(JavaLoad.Task task) throws Exception {
        try {
            task.run();
        } catch (KafkaException error) {
            error.printStackTrace();
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            record("fatal", cause.getClass().getSimpleName());
        }
    }

    private Map<String, Object> commonSettings() {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("metric.reporters", "");
        settings.put("request.timeout.ms", 5000);
        settings.put("socket.connection.setup.timeout.ms", 3000);
        settings.put("socket.connection.setup.timeout.max.ms", 3000);
        return settings;
    }

    private KafkaProducer<String, String> producer(String transactionalId) {
        var settings = commonSettings();
        settings.put("transactional.id", transactionalId);
        settings.put("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS);
        settings.put("delivery.timeout.ms", CALL_TIMEOUT_MS);
        settings.put("max.block.ms", CALL_TIMEOUT_MS);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    /** Runs a transaction, in which {@code write} returns whether to commit. Returns whether it did. */
    private static boolean transact(KafkaProducer<String, String> producer, Callable<Boolean> write)
            throws Exception {
        producer.beginTransaction();
        try {
            if (write.call()) {
                producer.commitTransaction();
                return true;
            }
        } catch (KafkaException error) {
            // If the error is fatal, the abort throws it again.
            System.err.println(error);
        }
        producer.abortTransaction();
        return false;
    }

    private boolean writeTransfer(KafkaProducer<String, String> producer, String key) throws Exception {
        var accounts = new ArrayList<>(IntStream.range(0, partitions).boxed().toList());
        Collections.shuffle(accounts);
        var amounts = new LinkedHashMap<Integer, Integer>();
        for (int account : accounts.subList(1, random(2, 4))) {
            int credit = random(1, 1001);
            amounts.merge(accounts.get(0), -credit, Integer::sum);
            amounts.put(account, credit);
        }
        var fields = amounts.entrySet().stream().map(it -> it.getKey() + ":" + it.getValue());
        record("begin", key, fields.collect(Collectors.joining("\t")));
        for (var it : amounts.entrySet()) {
            producer.send(new ProducerRecord<>(topic + "-input", it.getKey(), key, it.getValue().toString()));
            Thread.sleep(random(0, 2 * RECORD_INTERVAL_MS));
        }
        if (random(0, 100) < ABORT_PERCENT) return false;
        record("commit", key, System.nanoTime());
        return true;
    }

    private void transfer(String transactionalId) throws Exception {
        long startedNs = System.nanoTime();
        var producer = producer(transactionalId);
        record("init", transactionalId, startedNs, System.nanoTime());
        for (int number = 0; !Files.exists(folder.resolve("stop")); number++) {
            var key = name + "-" + number;
            record(transact(producer, () -> writeTransfer(producer, key)) ? "committed" : "aborted", key);
        }
    }

    private boolean writeCopies(
            KafkaProducer<String, String> producer,
            KafkaConsumer<String, String> consumer,
            ConsumerRecords<String, String> inputs)
            throws InterruptedException {
        for (var it : inputs) {
            var position = it.partition() + ":" + it.offset();
            producer.send(new ProducerRecord<>(topic + "-output", random(0, partitions), position, it.key()));
        }
        producer.sendOffsetsToTransaction(inputs.nextOffsets(), consumer.groupMetadata());
        Thread.sleep(random(0, 2 * RECORD_INTERVAL_MS));
        return random(0, 100) >= ABORT_PERCENT;
    }

    private void copy(String transactionalId) throws Exception {
        var producer = producer(transactionalId);
        var settings = commonSettings();
        settings.put("group.id", topic);
        settings.put("group.instance.id", "java");
        settings.put("session.timeout.ms", 6000);
        settings.put("heartbeat.interval.ms", 1000);
        settings.put("isolation.level", "read_committed");
        settings.put("auto.offset.reset", "none");
        settings.put("enable.auto.commit", false);
        settings.put("allow.auto.create.topics", false);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic + "-input"));
        while (true) {
            var inputs = poll(consumer);
            if (inputs.isEmpty()) continue;
            if (!transact(producer, () -> writeCopies(producer, consumer, inputs))) {
                for (var it : inputs.partitions()) consumer.seek(it, inputs.records(it).get(0).offset());
            }
            Thread.sleep(COPY_INTERVAL_MS);
        }
    }

    private static ConsumerRecords<String, String> poll(KafkaConsumer<String, String> consumer) {
        try {
            return consumer.poll(Duration.ofMillis(COPY_INTERVAL_MS));
        } catch (RetriableException error) {
            System.err.println(error);
            return ConsumerRecords.empty();
        }
    }
}

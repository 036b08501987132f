import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import java.util.function.LongConsumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/**
 * Connect's file source with exactly-once support (KIP-618). A task commits its file position in the
 * transaction of its records, and the leading worker writes the configuration in transactions too.
 */
final class ExactlyOnceSourceScenario implements TopicScenario {
    private final Cluster cluster;
    private final ConnectWorkers workers;
    private KafkaConsumer<String, String> lines;

    ExactlyOnceSourceScenario(Cluster cluster, int firstPort, Path folder) throws IOException {
        this.cluster = cluster;
        workers = new ConnectWorkers(cluster, firstPort, folder);
    }

    @Override
    public List<Program> start() throws Exception {
        var programs = workers.start("""
            exactly.once.source.support=enabled
            # By default a killed worker's task stays unassigned for five minutes.
            scheduled.rebalance.max.delay.ms=0
            """);
        Wait.require("the source runs", () -> faults().isEmpty());
        lines = cluster.reader(List.of(outputTopic()));
        return programs;
    }

    @Override
    public void send(long event) throws IOException {
        workers.send(event);
    }

    @Override
    public void poll(LongConsumer output) {
        for (var line : lines.poll(Cluster.POLL)) output.accept(eventOf(line));
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        return workers.hasCommitted(events);
    }

    @Override
    public List<String> faults() throws Exception {
        return workers.faults(ConnectWorkers.SOURCE, 1);
    }

    @Override
    public String outputTopic() {
        return ConnectWorkers.TOPIC;
    }

    @Override
    public long eventOf(ConsumerRecord<String, String> line) {
        return Long.parseLong(line.value());
    }
}

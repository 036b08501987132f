import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/**
 * Two instances of {@link WordCount}. The events cycle through the words, so a word and its count
 * identify one event, and an event that is counted twice yields an output that no event explains.
 */
final class StreamsScenario implements Scenario {
    private static final String APPLICATION = "word-count";
    private static final String REPARTITION = APPLICATION + "-" + WordCount.GROUPING + "-repartition";
    private static final int WORDS = 50;
    private static final int PARTITIONS = 6;

    private final Cluster cluster;
    private final Path folder;
    private KafkaConsumer<String, String> counts;

    StreamsScenario(Cluster cluster, Path folder) {
        this.cluster = cluster;
        this.folder = folder;
    }

    @Override
    public List<Program> start() throws Exception {
        cluster.createTopic(WordCount.INPUT, PARTITIONS, 3, Map.of());
        cluster.createTopic(WordCount.OUTPUT, PARTITIONS, 3, Map.of());
        var instances = new ArrayList<Program>();
        for (var name : List.of("instance-1", "instance-2")) {
            instances.add(new Program(folder, name, WordCount.class.getName(), """
                application.id=%s
                bootstrap.servers=%s
                state.dir=%s
                # Emit every count, so that a pause is visible.
                statestore.cache.max.bytes=0
                # Commit during every phase of a restart.
                commit.interval.ms=1000
                """.formatted(APPLICATION, cluster.servers, folder.resolve(name))));
        }
        for (var instance : instances) instance.awaitJoin();
        Wait.require("both instances have tasks", () -> cluster.isBalanced(APPLICATION, instances.size()));
        counts = cluster.reader(List.of(WordCount.OUTPUT));
        return instances;
    }

    @Override
    public void send(long event) {
        cluster.send(WordCount.INPUT, "event-" + event, Long.toString(event % WORDS));
    }

    @Override
    public void poll(LongConsumer output) {
        for (var count : counts.poll(Cluster.POLL)) {
            output.accept((Long.parseLong(count.value()) - 1) * WORDS + Long.parseLong(count.key()));
        }
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        return cluster.hasNoLag(APPLICATION, List.of(WordCount.INPUT, REPARTITION));
    }

    @Override
    public List<String> faults() throws Exception {
        return cluster.isBalanced(APPLICATION, 2) ? List.of() : List.of("an instance has no tasks");
    }
}

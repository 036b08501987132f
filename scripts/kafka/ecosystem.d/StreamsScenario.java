import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** Two instances of {@link WordCount}, with either of Kafka Streams' processing guarantees. */
final class StreamsScenario extends CountScenario {
    private static final String REPARTITION = APPLICATION + "-" + WordCount.GROUPING + "-repartition";

    private final Path folder;
    private final boolean exactlyOnce;

    StreamsScenario(Cluster cluster, Path folder, boolean exactlyOnce) {
        super(cluster);
        this.folder = folder;
        this.exactlyOnce = exactlyOnce;
    }

    @Override
    List<Program> startCounting() throws Exception {
        // Either setting makes it commit during every phase of a restart.
        var commits = exactlyOnce ? "processing.guarantee=exactly_once_v2" : "commit.interval.ms=1000";
        var instances = new ArrayList<Program>();
        for (var name : List.of("instance-1", "instance-2")) {
            instances.add(new Program(folder, name, WordCount.class.getName(), """
                application.id=%s
                bootstrap.servers=%s
                state.dir=%s
                # Emit every count, so that a pause is visible.
                statestore.cache.max.bytes=0
                %s
                """.formatted(APPLICATION, cluster.servers, folder.resolve(name), commits)));
        }
        for (var instance : instances) instance.awaitJoin();
        Wait.require("both instances have tasks", () -> cluster.isBalanced(APPLICATION, instances.size()));
        return instances;
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        // With transactions the repartition topic ends with a marker, which Streams need not commit.
        return super.hasCommitted(events) && (exactlyOnce || cluster.hasNoLag(APPLICATION, List.of(REPARTITION)));
    }

    @Override
    public List<String> faults() throws Exception {
        // After a crash, Streams may leave all tasks with the instance that has their state.
        return exactlyOnce || cluster.isBalanced(APPLICATION, 2) ? List.of() : List.of("an instance has no tasks");
    }
}

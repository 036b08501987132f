import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;

/** One process of flink/FlinkWordCount.java, with one of the sink's ways to name its transactions. */
final class FlinkScenario extends CountScenario {
    /** A new transactional ID for each checkpoint, or IDs that are reused and found by listing them. */
    enum Naming { INCREMENTING, POOLING }

    /** Flink logs this when a commit is fenced or invalid, reports data loss, and continues. */
    private static final Pattern COMMIT_REJECTED = Pattern.compile("Unable to commit transaction");
    private static final Pattern RESTORED = Pattern.compile("Starting job \\w+ from savepoint");

    private final Path folder;
    private final Naming naming;
    private Program job;

    FlinkScenario(Cluster cluster, Path folder, Naming naming) {
        super(cluster);
        this.folder = folder;
        this.naming = naming;
    }

    @Override
    List<Program> startCounting() throws Exception {
        job = new Program(folder, "flink", System.getProperty("flink.class.path"), "FlinkWordCount", """
            job.name=%s
            job.servers=%s
            job.input=%s
            job.output=%s
            job.naming=%s
            job.checkpoints=%s
            parallelism.default=2
            execution.checkpointing.interval=1s
            execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION
            execution.state-recovery.ignore-unclaimed-state=true
            jobmanager.bind-host=127.0.0.1
            jobmanager.rpc.address=127.0.0.1
            taskmanager.bind-host=127.0.0.1
            taskmanager.host=127.0.0.1
            rest.bind-address=127.0.0.1
            rest.address=127.0.0.1
            rest.bind-port=0
            """.formatted(APPLICATION, cluster.servers, INPUT, OUTPUT, naming, folder.resolve("checkpoints")));
        return List.of(job);
    }

    @Override
    public List<String> faults() throws Exception {
        if (job.logged(RESTORED).isEmpty()) return List.of("the job never resumed from a checkpoint");
        // A pooled ID may have been reused since the checkpoint, and its old commit is then fenced by any broker.
        return naming == Naming.POOLING ? List.of() : job.logged(COMMIT_REJECTED);
    }
}

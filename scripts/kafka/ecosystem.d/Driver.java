import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.Callable;

/**
 * Runs one check of scripts/kafka/ecosystem.
 *
 * <p>Arguments: the check, the bootstrap servers, the first spare port, a work folder. The lines that
 * the driver prints are the requests of {@link Nodes}, and the report. It exits with 0 if the check
 * passed.
 */
final class Driver {
    public static void main(String[] args) {
        // Client threads would otherwise keep a failed driver alive.
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        background(() -> {
            var faults = run(args[0], new Cluster(args[1]), Integer.parseInt(args[2]), Path.of(args[3]));
            faults.forEach(fault -> System.out.println("FAILED: " + fault));
            System.exit(faults.isEmpty() ? 0 : 1);
            return null;
        });
    }

    private static List<String> run(String check, Cluster cluster, int sparePort, Path folder) throws Exception {
        return switch (check) {
            case "streams" -> new RollingRestart(new StreamsScenario(cluster, folder, false)).run();
            case "connect" -> new RollingRestart(new ConnectScenario(cluster, sparePort, folder)).run();
            case "mirror" -> new RollingRestart(new MirrorScenario(kafka(sparePort), cluster, folder)).run();
            case "streams-eos" -> new Crashes(cluster, new StreamsScenario(cluster, folder, true)).run();
            case "connect-eos" -> new Crashes(cluster, new ExactlyOnceSourceScenario(cluster, sparePort, folder)).run();
            case "flink" -> new Crashes(cluster, new FlinkScenario(cluster, folder, FlinkScenario.Naming.INCREMENTING)).run();
            case "flink-pooling" -> new Crashes(cluster, new FlinkScenario(cluster, folder, FlinkScenario.Naming.POOLING)).run();
            case "streams-migration" -> new Migration(kafka(sparePort), cluster, it -> new StreamsScenario(it, folder, true)).run();
            case "flink-migration" ->
                new Migration(kafka(sparePort), cluster, it -> new FlinkScenario(it, folder, FlinkScenario.Naming.INCREMENTING)).run();
            case "transactions-tool" -> new TransactionsTool(cluster, folder).run();
            default -> throw new IllegalArgumentException("unknown check " + check);
        };
    }

    private static Cluster kafka(int port) {
        return new Cluster("127.0.0.1:" + port);
    }

    static Thread background(Callable<Void> task) {
        var thread = new Thread(() -> {
            try {
                task.call();
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        });
        thread.start();
        return thread;
    }
}

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;

/**
 * Connect's file source copies lines into a topic, and two tasks of its file sink copy them out.
 * The source's polling adds up to a second to every pause.
 */
final class ConnectScenario implements Scenario {
    private static final String SINK = "sink";
    private static final String SINK_GROUP = "connect-" + SINK;
    private static final int SINK_TASKS = 2;

    private final Cluster cluster;
    private final ConnectWorkers workers;
    private final Path output;
    private final InputStream outputStream;
    private String unfinishedLine = "";

    ConnectScenario(Cluster cluster, int firstPort, Path folder) throws IOException {
        this.cluster = cluster;
        workers = new ConnectWorkers(cluster, firstPort, folder);
        output = Files.writeString(folder.resolve("output.txt"), "");
        outputStream = Files.newInputStream(output);
    }

    @Override
    public List<Program> start() throws Exception {
        var programs = workers.start("");
        workers.createConnector(SINK, Map.of(
            "connector.class", "FileStreamSink", "file", output.toString(), "topics", ConnectWorkers.TOPIC, "tasks.max", "" + SINK_TASKS));
        Wait.require("both workers run tasks", () -> faults().isEmpty());
        return programs;
    }

    @Override
    public void send(long event) throws IOException {
        workers.send(event);
    }

    @Override
    public void poll(LongConsumer events) throws Exception {
        Thread.sleep(Cluster.POLL.toMillis());
        var lines = (unfinishedLine + new String(outputStream.readAllBytes(), StandardCharsets.US_ASCII)).split("\n", -1);
        for (int i = 0; i < lines.length - 1; i++) events.accept(Long.parseLong(lines[i]));
        unfinishedLine = lines[lines.length - 1];
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        return workers.hasCommitted(events) && cluster.hasNoLag(SINK_GROUP, List.of(ConnectWorkers.TOPIC));
    }

    @Override
    public List<String> faults() throws Exception {
        var faults = new ArrayList<>(workers.faults(ConnectWorkers.SOURCE, 1));
        faults.addAll(workers.faults(SINK, SINK_TASKS));
        var busyWorkers = new HashSet<>(workers.workersOf(ConnectWorkers.SOURCE));
        busyWorkers.addAll(workers.workersOf(SINK));
        if (busyWorkers.size() < 2) faults.add("a worker has no tasks");
        if (!cluster.isBalanced(SINK_GROUP, SINK_TASKS)) faults.add("a sink task has no partitions");
        return faults;
    }
}

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.MissingNode;
import java.io.IOException;
import java.io.InputStream;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;

/**
 * Two Connect workers in distributed mode. Kafka's file source copies lines into a topic, and two
 * tasks of its file sink copy them out. The source polls its file once a second, which adds up to a
 * second to every pause.
 */
final class ConnectScenario implements Scenario {
    private static final String TOPIC = "lines";
    private static final String SINK_GROUP = "connect-sink";
    private static final int SINK_TASKS = 2;
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Cluster cluster;
    private final int firstPort;
    private final Path folder;
    private final Path input;
    private final Path output;
    private final InputStream outputStream;
    private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private String unfinishedLine = "";

    ConnectScenario(Cluster cluster, int firstPort, Path folder) throws IOException {
        this.cluster = cluster;
        this.firstPort = firstPort;
        this.folder = folder;
        input = Files.writeString(folder.resolve("input.txt"), "");
        output = Files.writeString(folder.resolve("output.txt"), "");
        outputStream = Files.newInputStream(output);
    }

    @Override
    public List<Program> start() throws Exception {
        cluster.createTopic(TOPIC, 6, 3, Map.of());
        var workers = new ArrayList<Program>();
        for (int worker = 0; worker < 2; worker++) {
            workers.add(new Program(folder, "worker-" + (worker + 1), "org.apache.kafka.connect.cli.ConnectDistributed", """
                bootstrap.servers=%s
                listeners=http://127.0.0.1:%d
                group.id=workers
                config.storage.topic=connect-configs
                offset.storage.topic=connect-offsets
                status.storage.topic=connect-status
                key.converter=org.apache.kafka.connect.storage.StringConverter
                value.converter=org.apache.kafka.connect.storage.StringConverter
                # Skip the slow scan of the class path.
                plugin.discovery=service_load
                # Commit during every phase of a restart.
                offset.flush.interval.ms=1000
                """.formatted(cluster.servers, firstPort + worker)));
        }
        for (var worker : workers) worker.awaitJoin();
        createConnector("source", Map.of("connector.class", "FileStreamSource", "file", input.toString(), "topic", TOPIC));
        createConnector("sink", Map.of(
            "connector.class", "FileStreamSink", "file", output.toString(), "topics", TOPIC, "tasks.max", "" + SINK_TASKS));
        Wait.require("both workers run tasks", () -> faults().isEmpty());
        return workers;
    }

    @Override
    public void send(long event) throws IOException {
        Files.writeString(input, line(event), StandardOpenOption.APPEND);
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
        long position = get("source/offsets").at("/offsets/0/offset/position").asLong();
        return position == events * line(0).length() && cluster.hasNoLag(SINK_GROUP, List.of(TOPIC));
    }

    @Override
    public List<String> faults() throws Exception {
        var faults = new ArrayList<String>();
        var workers = new ArrayList<String>();
        for (var connector : Map.of("source", 1, "sink", SINK_TASKS).entrySet()) {
            var status = get(connector.getKey() + "/status");
            // The connector itself has a state, and so has each task.
            if (!status.findValuesAsText("state").equals(Collections.nCopies(1 + connector.getValue(), "RUNNING"))) {
                faults.add("the " + connector.getKey() + " is not running: " + status);
            }
            workers.addAll(status.path("tasks").findValuesAsText("worker_id"));
        }
        if (workers.stream().distinct().count() < 2) faults.add("a worker has no tasks");
        if (!cluster.isBalanced(SINK_GROUP, SINK_TASKS)) faults.add("a sink task has no partitions");
        return faults;
    }

    /**
     * Lines have one length, so that a file position is a number of events. They are long because
     * the source sends no keys, and its producer moves to another partition only after 16 KiB.
     */
    private static String line(long event) {
        return "%0999d\n".formatted(event);
    }

    /** Retries, because a worker rejects requests while it starts or rebalances. */
    private void createConnector(String name, Map<String, String> settings) throws Exception {
        var body = BodyPublishers.ofString(JSON.writeValueAsString(settings));
        var request = request(name + "/config").header("Content-Type", "application/json").PUT(body);
        Wait.require("the " + name + " is created", () -> call(request).has("name"));
    }

    private JsonNode get(String path) throws Exception {
        return call(request(path));
    }

    private HttpRequest.Builder request(String path) {
        return HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + firstPort + "/connectors/" + path))
            .timeout(Duration.ofMinutes(2));
    }

    /** Returns the body of a successful response, or else a node without fields. */
    private JsonNode call(HttpRequest.Builder request) throws Exception {
        try {
            var response = http.send(request.build(), BodyHandlers.ofString());
            return response.statusCode() / 100 == 2 ? JSON.readTree(response.body()) : MissingNode.getInstance();
        } catch (ConnectException notListeningYet) {
            return MissingNode.getInstance();
        }
    }
}

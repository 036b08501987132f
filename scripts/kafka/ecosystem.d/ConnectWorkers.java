import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.MissingNode;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;

/**
 * Two Connect workers in distributed mode, and Kafka's file source on them, which copies each event
 * from a line of a file into a topic. It polls the file once a second.
 */
final class ConnectWorkers {
    static final String TOPIC = "lines";
    static final String SOURCE = "source";
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Cluster cluster;
    private final int firstPort;
    private final Path folder;
    private final Path input;
    private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    ConnectWorkers(Cluster cluster, int firstPort, Path folder) throws IOException {
        this.cluster = cluster;
        this.firstPort = firstPort;
        this.folder = folder;
        input = Files.writeString(folder.resolve("input.txt"), "");
    }

    /** Starts the workers, with these lines added to their settings, and creates the source. */
    List<Program> start(String moreSettings) throws Exception {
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
                """.formatted(cluster.servers, firstPort + worker) + moreSettings));
        }
        for (var worker : workers) worker.awaitJoin();
        createConnector(SOURCE, Map.of("connector.class", "FileStreamSource", "file", input.toString(), "topic", TOPIC));
        return workers;
    }

    void send(long event) throws IOException {
        Files.writeString(input, line(event), StandardOpenOption.APPEND);
    }

    /** Returns whether the source has committed its position after the first {@code events} events. */
    boolean hasCommitted(long events) throws Exception {
        return get(SOURCE + "/offsets").at("/offsets/0/offset/position").asLong() == events * line(0).length();
    }

    /** Returns a fault unless a connector and this many tasks are running. */
    List<String> faults(String connector, int tasks) throws Exception {
        var status = get(connector + "/status");
        // The connector itself has a state, and so has each task.
        boolean running = status.findValuesAsText("state").equals(Collections.nCopies(1 + tasks, "RUNNING"));
        return running ? List.of() : List.of("the " + connector + " is not running: " + status);
    }

    /** Returns the worker of each task of a connector. */
    List<String> workersOf(String connector) throws Exception {
        return get(connector + "/status").path("tasks").findValuesAsText("worker_id");
    }

    /**
     * Lines have one length, so that a file position is a number of events. They are long because
     * the source sends no keys, and its producer moves to another partition only after 16 KiB.
     */
    private static String line(long event) {
        return "%0999d\n".formatted(event);
    }

    /** Retries, because a worker rejects requests while it starts or rebalances. */
    void createConnector(String name, Map<String, String> settings) throws Exception {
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

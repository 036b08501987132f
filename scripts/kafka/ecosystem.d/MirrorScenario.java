import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.function.LongConsumer;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.TimestampType;

/** MirrorMaker 2 copies topics, with their settings, from a real Kafka to Highwater. */
final class MirrorScenario implements Scenario {
    private record Topic(String name, Map<String, String> settings) {
        String copy() {
            return "kafka." + name;
        }
    }

    /** What a copy must preserve of a record. The timestamp is null if the broker assigns it. */
    private record Event(int partition, long offset, String key, String value, TimestampType timestampType, Long timestamp) {}

    private static final Topic LARGE = new Topic("large", Map.of("max.message.bytes", "10485760"));
    private static final List<Topic> TOPICS = List.of(
        LARGE,
        new Topic("plain", Map.of()),
        new Topic("compacted", Map.of(
            "cleanup.policy", "compact", "max.compaction.lag.ms", "10000", "delete.retention.ms", "3600000")),
        new Topic("stamped", Map.of("message.timestamp.type", "LogAppendTime", "retention.ms", "-1")));
    private static final List<String> COPIES = TOPICS.stream().map(Topic::copy).toList();
    /** MirrorMaker only logs this, and continues. */
    private static final Pattern TOPIC_REJECTED = Pattern.compile("Could not create topic");
    private static final int PARTITIONS = 3;
    /** One event in this many is large. A multiple of the number of topics, so it goes to the first. */
    private static final int LARGE_EVERY = 4000;
    private static final int LARGE_BYTES = 6 << 20;

    private final Cluster source;
    private final Cluster target;
    private final Path folder;
    private final String largePadding;
    private KafkaConsumer<String, String> copies;

    MirrorScenario(Cluster source, Cluster target, Path folder) {
        this.source = source;
        this.target = target;
        this.folder = folder;
        var noise = new byte[LARGE_BYTES / 4 * 3];
        new Random(0).nextBytes(noise);
        largePadding = Base64.getEncoder().encodeToString(noise);
    }

    @Override
    public List<Program> start() throws Exception {
        for (var topic : TOPICS) source.createTopic(topic.name, PARTITIONS, 1, topic.settings);
        var mirror = new Program(folder, "mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker", """
            clusters=kafka,highwater
            kafka.bootstrap.servers=%s
            highwater.bootstrap.servers=%s
            kafka->highwater.enabled=true
            # The default list also excludes message.timestamp.type.
            config.properties.exclude=.*throttled.replicas,unclean.leader.election.enable,min.insync.replicas
            highwater.producer.max.request.size=%d
            # The source has one broker. Topics in Highwater get MirrorMaker's default replication factors.
            kafka.config.storage.replication.factor=1
            kafka.offset.storage.replication.factor=1
            kafka.status.storage.replication.factor=1
            offset-syncs.topic.replication.factor=1
            highwater->kafka.heartbeats.topic.replication.factor=1
            # Skip the slow scan of the class path.
            plugin.discovery=service_load
            kafka.plugin.discovery=service_load
            highwater.plugin.discovery=service_load
            # Commit during every phase of a restart.
            highwater.offset.flush.interval.ms=1000
            """.formatted(source.servers, target.servers, Cluster.REQUEST_BYTES_MAX));
        mirror.awaitJoin();
        Wait.require("MirrorMaker has created " + COPIES, () -> {
            var rejected = mirror.logged(TOPIC_REJECTED);
            if (!rejected.isEmpty()) throw new IllegalStateException(rejected.get(0));
            return target.hasTopics(COPIES);
        });
        copies = target.reader(COPIES);
        return List.of(mirror);
    }

    /** Keys are unique, so that compaction removes nothing and the two sides stay comparable. */
    @Override
    public void send(long event) {
        var topic = TOPICS.get((int) (event % TOPICS.size()));
        source.send(topic.name, Long.toString(event), event + (event % LARGE_EVERY == 0 ? largePadding : ""));
    }

    @Override
    public void poll(LongConsumer output) {
        for (var record : copies.poll(Cluster.POLL)) output.accept(Long.parseLong(record.key()));
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        var json = new ObjectMapper();
        var committed = new HashMap<TopicPartition, Long>();
        for (var record : target.read("mm2-offsets.kafka.internal")) {
            // The key is [connector, source partition], and the value has the last copied offset.
            var partition = json.readTree(record.key()).path(1);
            committed.put(
                new TopicPartition(partition.path("topic").asText(), partition.path("partition").asInt()),
                json.readTree(record.value()).path("offset").asLong() + 1);
        }
        return committed.entrySet().containsAll(source.endOffsets(TOPICS.stream().map(Topic::name).toList()).entrySet());
    }

    @Override
    public List<String> faults() throws Exception {
        var faults = new ArrayList<String>();
        for (var topic : TOPICS) {
            var settings = target.settings(topic.copy());
            topic.settings.forEach((key, expected) -> {
                var actual = settings.get(key) == null ? null : settings.get(key).value();
                if (!expected.equals(actual)) faults.add("%s has %s=%s, not %s".formatted(topic.copy(), key, actual, expected));
            });
            var replicas = target.describe(topic.copy()).stream().map(it -> it.replicas().size()).toList();
            if (replicas.size() != PARTITIONS || replicas.stream().anyMatch(count -> count != 3)) {
                faults.add("the partitions of %s have %s replicas, not 3 each".formatted(topic.copy(), replicas));
            }
            if (!events(source, topic.name).equals(events(target, topic.copy()))) {
                faults.add("the records of %s differ from those of the source".formatted(topic.copy()));
            }
        }
        return faults;
    }

    private static Set<Event> events(Cluster cluster, String topic) throws Exception {
        return cluster.read(topic).stream()
            .map(it -> new Event(it.partition(), it.offset(), it.key(), it.value(), it.timestampType(),
                it.timestampType() == TimestampType.CREATE_TIME ? it.timestamp() : null))
            .collect(Collectors.toSet());
    }
}

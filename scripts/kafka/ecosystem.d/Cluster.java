import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver's own clients for one cluster, Highwater or Kafka. */
final class Cluster {
    static final int REQUEST_BYTES_MAX = 16 << 20;
    static final Duration POLL = Duration.ofMillis(100);
    /** How long an output must stay unchanged before it counts as complete. Programs commit every second or sooner. */
    private static final Duration QUIET = Duration.ofSeconds(10);

    final String servers;
    private final Admin admin;
    private final KafkaProducer<String, String> producer;

    Cluster(String servers) {
        this.servers = servers;
        admin = Admin.create(Map.of("bootstrap.servers", servers));
        producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", servers, "max.request.size", REQUEST_BYTES_MAX),
            new StringSerializer(), new StringSerializer());
    }

    void createTopic(String topic, int partitions, int replicas, Map<String, String> settings) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, partitions, (short) replicas).configs(settings))).all().get();
        // Kafka's controller responds before its brokers know the topic.
        Wait.require("topic " + topic + " exists", () -> hasTopics(List.of(topic)));
    }

    boolean hasTopics(Collection<String> topics) throws Exception {
        return admin.listTopics().names().get().containsAll(topics);
    }

    List<TopicPartitionInfo> describe(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions();
    }

    Config settings(String topic) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        return admin.describeConfigs(List.of(resource)).all().get().get(resource);
    }

    /** Publishes in the background. An event that fails is logged, and later counted as missing. */
    void send(String topic, String key, String value) {
        producer.send(new ProducerRecord<>(topic, key, value), (metadata, error) -> {
            if (error != null) System.err.println("cannot publish to " + topic + ": " + error);
        });
    }

    /** Returns a committed reader at the start of these topics. It has no group, so it cannot rebalance. */
    KafkaConsumer<String, String> reader(Collection<String> topics) throws Exception {
        return reader(topics, IsolationLevel.READ_COMMITTED);
    }

    private KafkaConsumer<String, String> reader(Collection<String> topics, IsolationLevel isolation) throws Exception {
        var consumer = new KafkaConsumer<>(
            Map.<String, Object>of("bootstrap.servers", servers, "auto.offset.reset", "earliest", "isolation.level", isolation.toString()),
            new StringDeserializer(), new StringDeserializer());
        consumer.assign(partitions(topics));
        return consumer;
    }

    /** Returns every committed record that a topic has now. It waits for open transactions to end. */
    List<ConsumerRecord<String, String>> read(String topic) throws Exception {
        return read(topic, IsolationLevel.READ_COMMITTED);
    }

    List<ConsumerRecord<String, String>> read(String topic, IsolationLevel isolation) throws Exception {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        var ends = endOffsets(List.of(topic));
        try (var consumer = reader(List.of(topic), isolation)) {
            Wait.require(topic + " is read to its end", () -> {
                for (var batch = consumer.poll(POLL); !batch.isEmpty(); batch = consumer.poll(POLL)) {
                    batch.forEach(records::add);
                }
                return ends.entrySet().stream().allMatch(end -> consumer.position(end.getKey()) >= end.getValue());
            });
        }
        return records;
    }

    /** Returns whether a consumer group is stable with this many members, each with partitions. */
    boolean isBalanced(String group, int members) throws Exception {
        try {
            var description = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
            return description.groupState() == GroupState.STABLE
                && description.members().stream().filter(it -> !it.assignment().topicPartitions().isEmpty()).count() == members;
        } catch (ExecutionException error) {
            if (error.getCause() instanceof GroupIdNotFoundException) return false;
            throw error;
        }
    }

    /** Returns whether a consumer group has committed the end of every partition of these topics. */
    boolean hasNoLag(String group, Collection<String> topics) throws Exception {
        var committed = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        return endOffsets(topics).entrySet().stream().allMatch(end -> {
            var offset = committed.get(end.getKey());
            return (offset == null ? 0 : offset.offset()) == end.getValue();
        });
    }

    void awaitQuiet(String topic) throws Exception {
        Wait.require(topic + " stops growing", () -> {
            var ends = endOffsets(List.of(topic));
            Thread.sleep(QUIET.toMillis());
            return ends.equals(endOffsets(List.of(topic)));
        });
    }

    Map<TopicPartition, Long> endOffsets(Collection<String> topics) throws Exception {
        var request = partitions(topics).stream().collect(Collectors.toMap(it -> it, it -> OffsetSpec.latest()));
        return admin.listOffsets(request).all().get().entrySet().stream()
            .collect(Collectors.toMap(Map.Entry::getKey, it -> it.getValue().offset()));
    }

    private List<TopicPartition> partitions(Collection<String> topics) throws Exception {
        var partitions = new ArrayList<TopicPartition>();
        for (var topic : topics) describe(topic).forEach(it -> partitions.add(new TopicPartition(topic, it.partition())));
        return partitions;
    }
}

import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/**
 * A program that counts words and emits every count. The events cycle through the words, so a word
 * and its count identify one event, and an event that is counted twice yields an output that no
 * event explains.
 */
abstract class CountScenario implements TopicScenario {
    static final String APPLICATION = "word-count";
    static final String INPUT = "words";
    static final String OUTPUT = "counts";
    private static final int WORDS = 50;
    private static final int PARTITIONS = 6;

    final Cluster cluster;
    private KafkaConsumer<String, String> counts;

    CountScenario(Cluster cluster) {
        this.cluster = cluster;
    }

    static String wordOf(long event) {
        return Long.toString(event % WORDS);
    }

    void createTopics(int replicas) throws Exception {
        cluster.createTopic(INPUT, PARTITIONS, replicas, Map.of());
        cluster.createTopic(OUTPUT, PARTITIONS, replicas, Map.of());
    }

    /** Starts the processes that count, once the topics exist. */
    abstract List<Program> startCounting() throws Exception;

    @Override
    public List<Program> start() throws Exception {
        createTopics(3);
        var programs = startCounting();
        counts = cluster.reader(List.of(OUTPUT));
        return programs;
    }

    @Override
    public void send(long event) {
        cluster.send(INPUT, "event-" + event, wordOf(event));
    }

    @Override
    public void poll(LongConsumer output) {
        for (var count : counts.poll(Cluster.POLL)) output.accept(eventOf(count));
    }

    @Override
    public boolean hasCommitted(long events) throws Exception {
        return cluster.hasNoLag(APPLICATION, List.of(INPUT));
    }

    @Override
    public String outputTopic() {
        return OUTPUT;
    }

    @Override
    public long eventOf(ConsumerRecord<String, String> count) {
        return (Long.parseLong(count.value()) - 1) * WORDS + Long.parseLong(count.key());
    }
}

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Publishes numbered events and reads them in a group of two, of which one goes without a word. */
public class KafkaClient {
    private static volatile boolean oneGoes = false;
    /** Whether members speak the newer group protocol. */
    private static boolean isPolled = false;

    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        String topic = arguments[1];
        int count = Integer.parseInt(arguments[2]);
        isPolled = arguments.length > 3;
        Set<Integer> seen = ConcurrentHashMap.newKeySet();
        Thread stays = reader(bootstrap, topic, count, seen, false);
        reader(bootstrap, topic, count, seen, true);
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "compression.type", "lz4", "linger.ms", 5);
        List<Future<?>> sent = new ArrayList<>();
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < count; number++) {
                String text = Integer.toString(number);
                sent.add(producer.send(new ProducerRecord<>(topic, Integer.toString(number % 100), text)));
                oneGoes = number > count / 2;
                if (number % 10 == 0) {
                    Thread.sleep(60_000 / count);
                }
            }
            for (Future<?> one : sent) {
                one.get();
            }
        }
        stays.join(60_000);
        System.out.println(seen.size() + " of " + count + " events read");
        System.exit(seen.size() == count ? 0 : 1);
    }

    private static Thread reader(String bootstrap, String topic, int count, Set<Integer> seen, boolean goes) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap, "group.id", topic + "-readers",
            "auto.offset.reset", "earliest", "max.poll.interval.ms", 7000));
        if (isPolled) {
            settings.put("group.protocol", "consumer");
        } else {
            settings.put("session.timeout.ms", 6000);
        }
        Thread thread = new Thread(() -> {
            var member = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            member.subscribe(List.of(topic));
            while (seen.size() < count && !(goes && oneGoes)) {
                member.poll(Duration.ofMillis(100)).forEach(event -> seen.add(Integer.parseInt(event.value())));
            }
            if (!goes) {
                member.close();
            }
        });
        thread.setDaemon(true);
        thread.start();
        return thread;
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Publishes, consumes or sends requests as fast as it can, and prints each amount on a line. */
public class Load {
    public static void main(String[] args) throws Exception {
        String mode = args[0], servers = args[1], user = args[2], topic = args[3];
        var config = new Properties();
        config.put("bootstrap.servers", servers);
        config.put("security.protocol", "SASL_PLAINTEXT");
        config.put("sasl.mechanism", "PLAIN");
        config.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required"
                + " username=\"" + user + "\" password=\"" + System.getenv("API_KEY") + "\";");
        switch (mode) {
            case "publish" -> publish(config, topic);
            case "consume" -> consume(config, topic, user);
            default -> request(config);
        }
    }

    static void publish(Properties config, String topic) {
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        var value = new byte[1000];
        while (true) {
            producer.send(new ProducerRecord<>(topic, value),
                    (written, error) -> System.out.println(error == null ? value.length : error));
        }
    }

    static void consume(Properties config, String topic, String group) {
        config.put("group.id", group);
        config.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println(record.value().length);
            }
        }
    }

    static void request(Properties config) throws Exception {
        var admin = Admin.create(config);
        while (true) {
            admin.listTopics().names().get();
            System.out.println(1);
        }
    }
}

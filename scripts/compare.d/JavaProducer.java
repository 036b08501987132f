import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.internals.AppInfoParser;

/**
 * Publishes with Kafka's Java producer at its default settings. bench/src/compare/stock.rs
 * describes the commands on standard input and the results on standard output.
 */
public final class JavaProducer {
    public static void main(String[] arguments) throws Exception {
        System.out.println("Kafka's Java producer " + AppInfoParser.getVersion());
        var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] fields = line.split(" ");
            System.out.println(measure(fields[0], fields[1], Integer.parseInt(fields[2]), Double.parseDouble(fields[3])));
        }
    }

    private static String measure(String servers, String topic, int bytes, double seconds) throws Exception {
        byte[] value = new byte[bytes];
        new Random(1).nextBytes(value);
        var acknowledged = new AtomicLong();
        var failure = new AtomicReference<Exception>();
        Callback countDelivery = (metadata, error) -> {
            if (error == null) {
                acknowledged.incrementAndGet();
            } else {
                failure.set(error);
            }
        };
        Map<String, Object> settings = Map.of("bootstrap.servers", servers);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        try {
            producer.send(new ProducerRecord<>(topic, value)).get();
            long start = System.nanoTime();
            double elapsed = 0;
            while (elapsed < seconds && failure.get() == null) {
                producer.send(new ProducerRecord<>(topic, value), countDelivery);
                elapsed = (System.nanoTime() - start) / 1e9;
            }
            if (failure.get() != null) {
                throw failure.get();
            }
            return acknowledged.get() + " " + elapsed;
        } finally {
            producer.close(Duration.ZERO);
        }
    }
}

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;

/** A Streams application that counts values, with a repartition topic and a RocksDB store. */
public final class WordCount {
    static final String GROUPING = "by-word";

    public static void main(String[] args) throws Exception {
        var text = Serdes.String();
        var builder = new StreamsBuilder();
        builder.stream(CountScenario.INPUT, Consumed.with(text, text))
            .groupBy((key, word) -> word, Grouped.with(GROUPING, text, text))
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to(CountScenario.OUTPUT, Produced.with(text, text));
        try (var streams = new KafkaStreams(builder.build(), Utils.loadProps(args[0]))) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}

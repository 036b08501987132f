import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ConfigurationUtils;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.common.utils.Utils;

/**
 * A Flink job that counts values into an exactly-once sink, on a cluster inside this process. It
 * stops with a savepoint when its standard input closes, and resumes from that or else from its newest
 * checkpoint. The properties that start with {@code job.} are its own, and the others are Flink's.
 */
public final class FlinkWordCount {
    private static final String CHECKPOINT_PREFIX = "chk-";

    /** Serializes one field of a word and its count as text. */
    private record Field(int index) implements SerializationSchema<Tuple2<String, Long>> {
        @Override
        public byte[] serialize(Tuple2<String, Long> count) {
            return count.getField(index).toString().getBytes(StandardCharsets.UTF_8);
        }
    }

    public static void main(String[] args) throws Exception {
        var settings = Utils.loadProps(args[0]);
        var name = settings.getProperty("job.name");
        var servers = settings.getProperty("job.servers");
        var checkpoints = Files.createDirectories(Path.of(settings.getProperty("job.checkpoints")));
        Configuration configuration = ConfigurationUtils.createConfiguration(settings);
        configuration.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, checkpoints.toUri().toString());
        newestCheckpoint(checkpoints).ifPresent(it -> configuration.set(StateRecoveryOptions.SAVEPOINT_PATH, it.toUri().toString()));

        var source = KafkaSource.<String>builder()
            .setBootstrapServers(servers)
            .setTopics(settings.getProperty("job.input"))
            .setGroupId(name)
            .setProperty("isolation.level", "read_committed")
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<Tuple2<String, Long>>builder()
            .setBootstrapServers(servers)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(name)
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(settings.getProperty("job.naming")))
            .setRecordSerializer(KafkaRecordSerializationSchema.<Tuple2<String, Long>>builder()
                .setTopic(settings.getProperty("job.output"))
                .setKeySerializationSchema(new Field(0))
                .setValueSerializationSchema(new Field(1))
                .build())
            .build();

        var environment = StreamExecutionEnvironment.createLocalEnvironment(configuration);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "words")
            .map(word -> Tuple2.of(word, 1L), Types.<Tuple2<String, Long>>TUPLE(Types.STRING, Types.LONG))
            .keyBy(count -> count.f0, Types.STRING)
            .sum(1)
            .sinkTo(sink)
            // The sink's state names transactions of one cluster, and must be dropped when the job moves.
            .uid("sink-" + servers);
        var job = environment.executeAsync(name);
        job.getJobExecutionResult().whenCompleteAsync((result, error) -> System.exit(error == null ? 0 : 1));
        System.in.readAllBytes();
        job.stopWithSavepoint(false, checkpoints.toUri().toString(), SavepointFormatType.CANONICAL).get();
    }

    /** A checkpoint is complete once {@code JOB/chk-NUMBER/_metadata} exists. Numbers continue across jobs. */
    private static Optional<Path> newestCheckpoint(Path checkpoints) throws IOException {
        try (var files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata"))
                .map(Path::getParent)
                .max(Comparator.comparingLong(it -> rank(it.getFileName().toString())));
        }
    }

    /** A savepoint has no number, and ranks highest. */
    private static long rank(String folder) {
        return folder.startsWith(CHECKPOINT_PREFIX) ? Long.parseLong(folder.substring(CHECKPOINT_PREFIX.length())) : Long.MAX_VALUE;
    }
}

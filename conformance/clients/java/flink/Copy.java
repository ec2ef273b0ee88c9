import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies the values of TOPIC to TOPIC-out exactly once, until it is killed. Started with {@code java Copy
 * BOOTSTRAP TOPIC NAMING CHECKPOINTS [CHECKPOINT]}. NAMING is how Flink chooses transactional ids: {@code
 * INCREMENTING}, which begins thousands of them after a failure, or {@code POOLING}, which lists the open
 * transactions. The job fails once in the middle, and continues from its last checkpoint.
 */
public class Copy {
    private static final int FAILS_AT = 700;

    // Flink serializes the function of a job, but the tasks run in this process.
    private static final AtomicLong COPIED = new AtomicLong();

    public static void main(String[] args) throws Exception {
        Configuration settings = new Configuration();
        settings.setString("execution.checkpointing.interval", "500 ms");
        settings.setString("execution.checkpointing.dir", "file://" + args[3]);
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        settings.setString("restart-strategy.type", "fixed-delay");
        settings.setString("restart-strategy.fixed-delay.attempts", "100");
        settings.setString("restart-strategy.fixed-delay.delay", "100 ms");
        if (args.length > 4) {
            settings.setString("execution.state-recovery.path", args[4]);
        }
        StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment(settings);
        environment.setParallelism(2);
        KafkaSource<String> source = KafkaSource.<String>builder()
                .setBootstrapServers(args[0])
                .setTopics(args[1])
                .setGroupId(args[1])
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(args[1] + "-out")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(args[1])
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[2]))
                .setProperty("transaction.timeout.ms", "60000")
                .build();
        environment
                .fromSource(source, WatermarkStrategy.noWatermarks(), "source")
                .map(value -> {
                    if (COPIED.incrementAndGet() == FAILS_AT) {
                        throw new IllegalStateException("fails on purpose");
                    }
                    return value;
                })
                .sinkTo(sink);
        environment.execute("copy");
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A consumer whose handler is slow once, and that commits the offset of each record.
 *
 * <p>Arguments: the group protocol, the brokers, the topic, the group, and the seconds for offset 5.
 */
public final class Slow {
    private Slow() {}

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = Map.of(
                "group.protocol", arguments[0],
                "bootstrap.servers", arguments[1],
                "group.id", arguments[3],
                "enable.auto.commit", "false",
                "auto.offset.reset", "earliest");
        var pause = Duration.ofSeconds(Long.parseLong(arguments[4]));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.offset());
                    if (record.offset() == 5) {
                        Thread.sleep(pause);
                        pause = Duration.ZERO;
                    }
                    var partition = new TopicPartition(record.topic(), record.partition());
                    try {
                        consumer.commitSync(Map.of(partition, new OffsetAndMetadata(record.offset() + 1)));
                    } catch (KafkaException refused) {
                        System.err.println(refused);
                    }
                }
            }
        }
    }
}

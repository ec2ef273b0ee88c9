import java.time.Instant;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Like python/steady.py, with the Java client. It ends at the first line of its input. */
public class Steady {
    public static void main(String[] args) throws Exception {
        String topic = args[1], name = args[5], value = "x".repeat(Integer.parseInt(args[6]));
        long partitions = Long.parseLong(args[2]), pauseNanos = 1_000_000_000L / Long.parseLong(args[4]);
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "acks", args[3]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.partitionsFor(topic);
            for (long number = 0, begun = System.nanoTime(); System.in.available() == 0; number++) {
                LockSupport.parkNanos(begun + number * pauseNanos - System.nanoTime());
                String key = name + "-" + number;
                double sent = now();
                producer.send(
                        new ProducerRecord<>(topic, (int) (number % partitions), key, value),
                        (stored, error) -> System.out.println(error == null ? key + " " + sent + " " + now() : "failed " + error));
            }
        }
    }

    private static double now() {
        Instant now = Instant.now();
        return now.getEpochSecond() + now.getNano() / 1e9;
    }
}

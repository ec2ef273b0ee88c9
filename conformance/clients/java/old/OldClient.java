import java.util.Collections;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Clients before Kafka 0.11, whose records are message sets: {@code OldClient BOOTSTRAP TOPIC CODEC...}. */
public class OldClient {
    private static final int COUNT = 50;

    public static void main(String[] arguments) throws Exception {
        for (int at = 2; at < arguments.length; at++) {
            String topic = arguments[1] + "-" + arguments[at];
            produce(arguments[0], topic, arguments[at]);
            consume(arguments[0], topic);
        }
    }

    private static void produce(String bootstrap, String topic, String codec) throws Exception {
        Properties settings = settings(bootstrap, "serializer", "Serializer");
        settings.put("acks", "all");
        settings.put("retries", "5");
        settings.put("compression.type", codec);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings)) {
            for (int n = 0; n < COUNT; n++) {
                long offset = producer.send(new ProducerRecord<>(topic, 0, "k" + n, "v" + n)).get().offset();
                expect(offset == n, codec + ": record " + n + " was acknowledged at " + offset);
            }
        }
    }

    private static void consume(String bootstrap, String topic) {
        Properties settings = settings(bootstrap, "deserializer", "Deserializer");
        settings.put("group.id", topic);
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", "false");
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings)) {
            consumer.subscribe(Collections.singletonList(topic));
            long end = System.currentTimeMillis() + 60_000;
            int next = 0;
            while (next < COUNT) {
                expect(System.currentTimeMillis() < end, topic + ": only " + next + " records arrived");
                for (ConsumerRecord<String, String> record : consumer.poll(500)) {
                    boolean isNext = record.offset() == next && record.value().equals("v" + next);
                    expect(isNext, topic + ": " + record + " instead of record " + next);
                    next++;
                }
            }
            consumer.commitSync();
        }
    }

    private static Properties settings(String bootstrap, String kind, String type) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        for (String part : new String[] {"key.", "value."}) {
            settings.put(part + kind, "org.apache.kafka.common.serialization.String" + type);
        }
        return settings;
    }

    private static void expect(boolean holds, String otherwise) {
        if (!holds) {
            System.err.println(otherwise);
            System.exit(1);
        }
    }
}

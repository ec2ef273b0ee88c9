import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.redpanda.RedpandaContainer;
import org.testcontainers.utility.DockerImageName;

/** The classes of Testcontainers for Kafka with another image: {@code java Images IMAGE CLASS}. */
public class Images {
    static final int RECORDS = 10;

    public static void main(String[] args) throws Exception {
        DockerImageName image = DockerImageName.parse(args[0]);
        switch (args[1]) {
            case "KafkaContainer" -> {
                KafkaContainer container = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
                use(container, container::getBootstrapServers);
            }
            case "ConfluentKafkaContainer" -> {
                ConfluentKafkaContainer container = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"));
                use(container, container::getBootstrapServers);
            }
            case "RedpandaContainer" -> {
                RedpandaContainer container = new RedpandaContainer(image.asCompatibleSubstituteFor("redpandadata/redpanda"));
                use(container, container::getBootstrapServers);
            }
            case "containers.KafkaContainer", "containers.KafkaContainer withKraft" -> former(image, args[1].endsWith("withKraft"));
            default -> throw new IllegalArgumentException(args[1]);
        }
    }

    @SuppressWarnings("deprecation")
    static void former(DockerImageName image, boolean isKraft) throws Exception {
        image = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        var container = new org.testcontainers.containers.KafkaContainer(image);
        if (isKraft) {
            container.withKraft();
        }
        use(container, container::getBootstrapServers);
    }

    interface Servers {
        String get();
    }

    /** Creates a topic, and sends and reads records through the mapped port. */
    static void use(GenericContainer<?> container, Servers servers) throws Exception {
        try (container) {
            container.start();
            String bootstrap = servers.get();
            Map<String, Object> common = Map.of("bootstrap.servers", bootstrap);
            try (Admin admin = Admin.create(common)) {
                admin.createTopics(List.of(new NewTopic("orders", 1, (short) 1))).all().get();
            }
            try (var producer = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer())) {
                for (int number = 0; number < RECORDS; number++) {
                    producer.send(new ProducerRecord<>("orders", "key", "value " + number)).get();
                }
            }
            Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", "readers", "auto.offset.reset", "earliest");
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of("orders"));
                int number = 0;
                long end = System.nanoTime() + Duration.ofSeconds(30).toNanos();
                while (number < RECORDS) {
                    if (System.nanoTime() > end) {
                        throw new IllegalStateException("read only " + number + " records");
                    }
                    for (var record : consumer.poll(Duration.ofMillis(200))) {
                        if (!record.value().equals("value " + number++)) {
                            throw new IllegalStateException("read " + record.value());
                        }
                    }
                }
            }
        }
    }
}

import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Uses a topic without knowing whether it is a view or diskless: {@code java Views BOOTSTRAP TOPIC COMMAND ...}.
 * The runner compares what it prints.
 */
public class Views {
    static final long DEADLINE_NS = System.nanoTime() + Duration.ofSeconds(55).toNanos();

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        switch (args[2]) {
            case "write" -> write(settings, args[1], Integer.parseInt(args[3]), Integer.parseInt(args[4]));
            case "read" -> read(settings, args[1], args[3], Integer.parseInt(args[4]), args[5]);
            case "share" -> share(settings, args[1], args[3], Integer.parseInt(args[4]));
            case "table" -> table(settings, args[1], args[3]);
            default -> throw new IllegalArgumentException(args[2]);
        }
    }

    static boolean hasTime() {
        return System.nanoTime() < DEADLINE_NS;
    }

    /** Aborts a transaction, and commits one with the keys eu-N and us-N. */
    static void write(Properties settings, String topic, int first, int count) {
        settings.putAll(Map.of("transactional.id", "views", "compression.type", "lz4"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (boolean commits : List.of(false, true)) {
                producer.beginTransaction();
                for (int number = first; number < first + count; number++) {
                    String key = (number % 3 == 0 ? "eu-" : "us-") + (commits ? "" : "aborted-") + number;
                    producer.send(new ProducerRecord<>(topic, key, "{\"number\":" + number + "}"));
                }
                producer.flush();
                if (commits) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
        }
    }

    static void read(Properties settings, String topic, String group, int left, String protocol) {
        settings.putAll(Map.of("group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest",
                "isolation.level", "read_committed"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (left > 0 && hasTime()) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    System.out.println(record.partition() + " " + record.offset() + " " + record.key());
                    left--;
                }
            }
            consumer.commitSync();
        }
    }

    static void share(Properties settings, String topic, String group, int left) {
        settings.put("group.id", group);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (left > 0 && hasTime()) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    System.out.println(record.partition() + " " + record.offset() + " " + record.key());
                    left--;
                }
            }
        }
    }

    /** Prints the table when it has the key {@code last}. */
    static void table(Properties settings, String topic, String last) throws Exception {
        settings.putAll(Map.of("application.id", "table-" + topic, "statestore.cache.max.bytes", "0",
                "state.dir", Files.createTempDirectory("views").toString(), "dsl.store.suppliers.class",
                "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers"));
        StreamsBuilder builder = new StreamsBuilder();
        Map<String, String> table = java.util.Collections.synchronizedMap(new TreeMap<>());
        var done = new java.util.concurrent.CountDownLatch(1);
        builder.table(topic, Consumed.with(Serdes.String(), Serdes.String()), org.apache.kafka.streams.kstream.Materialized.as("table"))
                .toStream().foreach((key, value) -> {
                    table.compute(key, (same, old) -> value);
                    if (key.equals(last)) {
                        done.countDown();
                    }
                });
        try (KafkaStreams streams = new KafkaStreams(builder.build(), settings)) {
            streams.start();
            done.await(DEADLINE_NS - System.nanoTime(), java.util.concurrent.TimeUnit.NANOSECONDS);
            table.forEach((key, value) -> System.out.println(key + " " + value));
        }
    }
}

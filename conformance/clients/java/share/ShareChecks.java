import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Share groups of kafka-clients: {@code java ShareChecks BOOTSTRAP TOPIC}. The group id is the topic name.
 */
public class ShareChecks {
    static final long PATIENCE_NS = TimeUnit.SECONDS.toNanos(20);
    static final short REPLICAS = Short.parseShort(System.getenv().getOrDefault("CONFORMANCE_REPLICAS", "1"));

    final String bootstrap;
    final String topic;

    ShareChecks(String bootstrap, String topic) {
        this.bootstrap = bootstrap;
        this.topic = topic;
    }

    public static void main(String[] args) throws Exception {
        ShareChecks checks = new ShareChecks(args[0], args[1]);
        try (Admin admin = Admin.create(checks.settings(Map.of()))) {
            admin.createTopics(List.of(new NewTopic(checks.topic, 3, REPLICAS))).all().get();
            checks.set(admin, "share.auto.offset.reset", "earliest");
            checks.set(admin, "share.isolation.level", "read_committed");
            checks.sharedByTwo();
            checks.acknowledgedOneByOne();
            checks.described(admin);
        }
    }

    Properties settings(Map<String, String> more) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.putAll(more);
        return settings;
    }

    void set(Admin admin, String name, String value) throws Exception {
        ConfigResource group = new ConfigResource(ConfigResource.Type.GROUP, topic);
        AlterConfigOp operation = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(group, List.of(operation))).all().get();
    }

    KafkaShareConsumer<String, String> consumer(Map<String, String> more) {
        Map<String, String> all = new TreeMap<>(more);
        all.put("group.id", topic);
        StringDeserializer text = new StringDeserializer();
        KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(settings(all), text, text);
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Sends records without a transaction. */
    void send(String prefix, int count) {
        StringSerializer text = new StringSerializer();
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings(Map.of()), text, text)) {
            for (int i = 0; i < count; i++) {
                producer.send(new ProducerRecord<>(topic, i % 3, null, prefix + i));
            }
        }
    }

    /** Sends records in one transaction, which is committed or aborted. */
    void send(String prefix, int count, boolean commits) {
        StringSerializer text = new StringSerializer();
        Properties settings = settings(Map.of("transactional.id", topic + "-producer"));
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, text, text)) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int i = 0; i < count; i++) {
                producer.send(new ProducerRecord<>(topic, i % 3, null, prefix + i));
            }
            if (commits) {
                producer.commitTransaction();
            } else {
                producer.abortTransaction();
            }
        }
    }

    /** Two members get every committed record once between them. */
    void sharedByTwo() throws Exception {
        send("aborted", 30, false);
        send("v", 600, true);
        Map<String, Integer> seen = new ConcurrentHashMap<>();
        List<Thread> members = new ArrayList<>();
        long end = System.nanoTime() + PATIENCE_NS;
        for (int i = 0; i < 2; i++) {
            Thread member = new Thread(() -> {
                try (KafkaShareConsumer<String, String> consumer = consumer(Map.of("max.poll.records", "20"))) {
                    while (seen.size() < 600 && System.nanoTime() < end) {
                        consumer.poll(Duration.ofMillis(100)).forEach(record -> seen.merge(record.value(), 1, Integer::sum));
                    }
                    consumer.commitSync();
                }
            });
            member.start();
            members.add(member);
        }
        for (Thread member : members) {
            member.join();
        }
        expect("records of two members", 600, seen.size());
        expect("deliveries of each", true, seen.values().stream().allMatch(count -> count == 1));
        expect("aborted records", false, seen.keySet().stream().anyMatch(value -> value.startsWith("aborted")));
    }

    /** Accepted and rejected records are done, a released one comes again, a renewed one stays. */
    void acknowledgedOneByOne() {
        // Kafka counts the marker of a transaction as a record behind until members fetch it.
        send("w", 4);
        Map<String, String> explicit = Map.of("share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit", "max.poll.records", "1");
        Map<String, Integer> deliveries = new TreeMap<>();
        try (KafkaShareConsumer<String, String> consumer = consumer(explicit)) {
            long end = System.nanoTime() + PATIENCE_NS;
            while (deliveries.values().stream().mapToInt(Integer::intValue).sum() < 6 && System.nanoTime() < end) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    int delivery = deliveries.merge(record.value(), 1, Integer::sum);
                    expect("delivery count of " + record.value(), Optional.of((short) delivery), record.deliveryCount());
                    AcknowledgeType type = switch (record.value()) {
                        case "w0" -> delivery < 3 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                        case "w1" -> AcknowledgeType.REJECT;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    consumer.acknowledge(record, type);
                    consumer.commitSync().forEach((partition, error) -> expect("the result of " + partition, Optional.empty(), error));
                }
            }
        }
        expect("deliveries", "{w0=3, w1=1, w2=1, w3=1}", deliveries.toString());
    }

    void described(Admin admin) throws Exception {
        expect("state", "EMPTY", admin.describeShareGroups(List.of(topic)).all().get().get(topic).groupState().name());
        long end = System.nanoTime() + PATIENCE_NS;
        long lag;
        do {
            Map<TopicPartition, ?> offsets = admin.listShareGroupOffsets(Map.of(topic, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(topic).get();
            expect("partitions", 3, offsets.size());
            lag = offsets.values().stream().mapToLong(info -> ((org.apache.kafka.clients.admin.SharePartitionOffsetInfo) info).lag().orElse(-1L)).sum();
        } while (lag != 0 && System.nanoTime() < end);
        expect("lag", 0L, lag);
        admin.deleteShareGroups(List.of(topic)).all().get();
    }

    static void expect(String what, Object wanted, Object found) {
        if (!wanted.equals(found)) {
            throw new AssertionError(what + ": " + found + " instead of " + wanted);
        }
    }
}

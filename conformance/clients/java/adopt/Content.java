import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** What a cluster of Apache Kafka is filled with before it is taken over. */
class Content {
    static final List<String> GROUPS = List.of("simple", "classic", "newer");
    private static final String TRANSACTIONS = "__transaction_state";
    /** Where a transaction's state stands in the value of its record, in both versions of it. */
    private static final int EPOCH_AT = 10;
    private static final int STATUS_AT = 16;
    private static final byte PREPARE_COMMIT = 2;

    private final String bootstrap;
    private final short replicas;
    private final Set<String> features;

    Content(String bootstrap, short replicas, Set<String> features) {
        this.bootstrap = bootstrap;
        this.replicas = replicas;
        this.features = features;
    }

    void make() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            Map<String, String> compacted = Map.of("cleanup.policy", "compact", "segment.ms", "100", "min.cleanable.dirty.ratio", "0.01");
            admin.createTopics(List.of(
                    new NewTopic("plain", 3, replicas).configs(Map.of("retention.bytes", "100000000")),
                    new NewTopic("compacted", 1, replicas).configs(compacted),
                    new NewTopic("shortened", 1, replicas),
                    new NewTopic("finished", 1, replicas),
                    new NewTopic("prepared", 1, replicas),
                    new NewTopic("open", 1, replicas),
                    new NewTopic("live", 1, replicas))).all().get();
            records();
            shorten(admin);
            transactions();
            prepare();
            settings(admin);
            OffsetAndMetadata committed = new OffsetAndMetadata(7, "of a simple group");
            admin.alterConsumerGroupOffsets("simple", Map.of(new TopicPartition("plain", 1), committed)).all().get();
            if (features.contains("share")) {
                share(admin);
            }
            compact();
        }
    }

    private KafkaProducer<String, String> producer(String... more) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        for (int at = 0; at < more.length; at += 2) {
            properties.put(more[at], more[at + 1]);
        }
        return new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
    }

    private void records() {
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            try (KafkaProducer<String, String> producer = producer("compression.type", codec)) {
                for (int number = 0; number < 300; number++) {
                    ProducerRecord<String, String> record = new ProducerRecord<>("plain", number % 3, 1_700_000_000_000L + number, "key " + number, codec + " " + number);
                    record.headers().add("codec", codec.getBytes());
                    producer.send(record);
                }
            }
        }
    }

    /** The log begins behind records that are still in its first segment. */
    private void shorten(Admin admin) throws Exception {
        try (KafkaProducer<String, String> producer = producer()) {
            for (int number = 0; number < 100; number++) {
                producer.send(new ProducerRecord<>("shortened", "value " + number));
            }
        }
        admin.deleteRecords(Map.of(new TopicPartition("shortened", 0), RecordsToDelete.beforeOffset(40))).all().get();
    }

    private void transactions() {
        try (KafkaProducer<String, String> producer = producer("transactional.id", "finished")) {
            producer.initTransactions();
            for (int round = 0; round < 6; round++) {
                producer.beginTransaction();
                for (int number = 0; number < 10; number++) {
                    producer.send(new ProducerRecord<>("finished", round + " " + number));
                }
                if (round % 3 == 1) {
                    producer.flush();
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
            }
        }
    }

    /**
     * A transaction that is decided, and whose markers are not written: its coordinator ended in between. That moment
     * is too short to be met, so the coordinator's record of the decision is written here; the coordinator that runs
     * does not read it, the next one does.
     */
    private void prepare() throws Exception {
        KafkaProducer<String, String> producer = producer("transactional.id", "prepared", "transaction.timeout.ms", "900000");
        producer.initTransactions();
        producer.beginTransaction();
        for (int number = 0; number < 5; number++) {
            producer.send(new ProducerRecord<>("prepared", "value " + number));
        }
        producer.flush();
        ConsumerRecord<byte[], byte[]> ongoing = transaction("prepared");
        ByteBuffer decided = ByteBuffer.wrap(ongoing.value());
        boolean hasOwnEpoch = decided.getShort(0) > 0;
        if (hasOwnEpoch) {
            decided.putShort(EPOCH_AT, (short) (decided.getShort(EPOCH_AT) + 1));
        }
        decided.put(STATUS_AT, PREPARE_COMMIT);
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        // Kafka takes records of its internal topics from this client only.
        properties.put("client.id", "__admin_client");
        properties.put("enable.idempotence", "false");
        properties.put("acks", "all");
        ByteArraySerializer plain = new ByteArraySerializer();
        try (KafkaProducer<byte[], byte[]> coordinator = new KafkaProducer<>(properties, plain, plain)) {
            coordinator.send(new ProducerRecord<>(TRANSACTIONS, ongoing.partition(), ongoing.key(), decided.array())).get();
        }
        // Left as it is: closing it would abort.
    }

    private ConsumerRecord<byte[], byte[]> transaction(String id) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        properties.put("exclude.internal.topics", "false");
        ByteArrayDeserializer plain = new ByteArrayDeserializer();
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties, plain, plain)) {
            int partition = Utils.abs(id.hashCode()) % consumer.partitionsFor(TRANSACTIONS).size();
            List<TopicPartition> only = List.of(new TopicPartition(TRANSACTIONS, partition));
            consumer.assign(only);
            consumer.seekToBeginning(only);
            long end = consumer.endOffsets(only).get(only.get(0));
            ConsumerRecord<byte[], byte[]> last = null;
            while (consumer.position(only.get(0)) < end) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(500))) {
                    last = new String(record.key()).endsWith(id) ? record : last;
                }
            }
            return last;
        }
    }

    private void settings(Admin admin) throws Exception {
        Map<ConfigResource, java.util.Collection<AlterConfigOp>> changes = new HashMap<>();
        changes.put(new ConfigResource(ConfigResource.Type.TOPIC, "plain"), set("max.message.bytes", "2000000"));
        changes.put(new ConfigResource(ConfigResource.Type.BROKER, ""), set("message.max.bytes", "1100000"));
        changes.put(new ConfigResource(ConfigResource.Type.BROKER, "1"), set("follower.replication.throttled.rate", "1000000000"));
        admin.incrementalAlterConfigs(changes).all().get();
        ClientQuotaEntity bob = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, "bob"));
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(bob, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 12345.0))))).all().get();
        ScramCredentialInfo scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("alice", scram, "secret"))).all().get();
        admin.createAcls(List.of(new AclBinding(
                new ResourcePattern(ResourceType.TOPIC, "pl", PatternType.PREFIXED),
                new AccessControlEntry("User:alice", "*", AclOperation.READ, AclPermissionType.ALLOW)))).all().get();
    }

    private static List<AlterConfigOp> set(String name, String value) {
        return List.of(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET));
    }

    /** A share group that has taken some records: its members and its state are in two internal topics. */
    private void share(Admin admin) throws Exception {
        ConfigResource group = new ConfigResource(ConfigResource.Type.GROUP, "share");
        admin.incrementalAlterConfigs(Map.of(group, set("share.auto.offset.reset", "earliest"))).all().get();
        Map<String, Object> properties = Map.of("bootstrap.servers", bootstrap, "group.id", "share");
        try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("shortened"));
            int count = 0;
            for (long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(30); count == 0 && System.nanoTime() < end; ) {
                count = consumer.poll(Duration.ofMillis(500)).count();
            }
            consumer.commitSync();
            if (count == 0) {
                throw new AssertionError("the share group was given nothing");
            }
        }
    }

    /** A log of which one part is compacted and the other is not yet. */
    private void compact() throws Exception {
        List<Integer> rounds = new ArrayList<>();
        try (KafkaProducer<String, String> producer = producer()) {
            for (int round = 0; round < 4; round++) {
                overwrite(producer, round);
            }
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
            while (count("compacted") >= 160) {
                if (System.nanoTime() > deadline) {
                    throw new AssertionError("the cleaner did not come");
                }
                Thread.sleep(200);
            }
            overwrite(producer, 4);
        }
    }

    private static void overwrite(KafkaProducer<String, String> producer, int round) throws Exception {
        for (int key = 0; key < 40; key++) {
            // The last of some keys is their deletion.
            String value = key % 10 == 9 && round > 2 ? null : "round " + round;
            producer.send(new ProducerRecord<>("compacted", "key " + key, value));
        }
        producer.flush();
        // The next record finds the segment old enough to be closed.
        Thread.sleep(120);
    }

    private int count(String topic) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        StringDeserializer text = new StringDeserializer();
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(properties, text, text)) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            int count = 0;
            while (consumer.position(partition) < end) {
                ConsumerRecords<String, String> polled = consumer.poll(Duration.ofMillis(500));
                count += polled.count();
            }
            return count;
        }
    }
}

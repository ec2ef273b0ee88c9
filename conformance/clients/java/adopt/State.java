import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.SecurityDisabledException;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Everything that a cluster holds, as lines that can be compared: what is the same says the same. */
class State {
    private final String bootstrap;
    private final List<String> lines = new ArrayList<>();

    State(String bootstrap) {
        this.bootstrap = bootstrap;
    }

    interface Told<T> {
        T get() throws Exception;
    }

    List<String> lines() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap, "default.api.timeout.ms", 30_000))) {
            admin.describeFeatures().featureMetadata().get().finalizedFeatures()
                    .forEach((name, level) -> lines.add("feature " + name + " " + level.maxVersionLevel()));
            List<String> names = new ArrayList<>(admin.listTopics(new ListTopicsOptions()).names().get());
            Map<String, TopicDescription> topics = admin.describeTopics(names).allTopicNames().get();
            topics.forEach((name, topic) -> lines.add("topic " + name + " " + topic.topicId() + " " + topic.partitions().size()));
            settings(admin, names);
            groups(admin);
            producers(admin);
            maybe("quota", () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().entrySet());
            maybe("scram", () -> new TreeMap<>(admin.describeUserScramCredentials().all().get()).values());
            maybe("acl", () -> admin.describeAcls(AclBindingFilter.ANY).values().get());
            for (TopicDescription topic : topics.values()) {
                records(topic, "read_uncommitted");
                records(topic, "read_committed");
            }
        }
        lines.sort(null);
        return lines;
    }

    /** Settings that were altered, of topics, of all brokers and of each. */
    private void settings(Admin admin, List<String> topics) throws Exception {
        List<ConfigResource> resources = new ArrayList<>();
        topics.forEach(name -> resources.add(new ConfigResource(ConfigResource.Type.TOPIC, name)));
        resources.add(new ConfigResource(ConfigResource.Type.BROKER, ""));
        admin.describeCluster().nodes().get()
                .forEach(node -> resources.add(new ConfigResource(ConfigResource.Type.BROKER, node.idString())));
        admin.describeConfigs(resources).all().get().forEach((resource, config) -> {
            for (ConfigEntry entry : config.entries()) {
                if (entry.source().name().startsWith("DYNAMIC_" + resource.type()) || entry.source().name().equals("DYNAMIC_DEFAULT_BROKER_CONFIG")) {
                    lines.add("setting " + resource.type() + " " + resource.name() + " " + entry.name() + "=" + entry.value());
                }
            }
        });
    }

    private void groups(Admin admin) throws Exception {
        for (String group : Content.GROUPS) {
            Map<String, ListConsumerGroupOffsetsSpec> asked = Map.of(group, new ListConsumerGroupOffsetsSpec());
            admin.listConsumerGroupOffsets(asked).partitionsToOffsetAndMetadata(group).get()
                    .forEach((partition, offset) -> lines.add("offset " + group + " " + partition + " " + offset));
        }
    }

    /** What coordinators know of transactions, and leaders of producers. */
    private void producers(Admin admin) throws Exception {
        List<String> ids = List.of("finished", "open");
        admin.describeTransactions(ids).all().get().forEach((id, it) ->
                lines.add("transaction " + id + " " + it.state() + " of " + it.producerId() + " epoch " + it.producerEpoch() + " in " + it.topicPartitions()));
        List<TopicPartition> partitions = List.of(new TopicPartition("finished", 0), new TopicPartition("open", 0), new TopicPartition("live", 0));
        admin.describeProducers(partitions).all().get().forEach((partition, known) -> known.activeProducers().forEach(it ->
                lines.add("producer of " + partition + " " + it.producerId() + " epoch " + it.producerEpoch() + " sequence " + it.lastSequence()
                        + " begins " + it.currentTransactionStartOffset())));
    }

    /** What a broker may refuse to tell: nothing is said of it then. */
    private void maybe(String what, Told<Collection<?>> told) throws Exception {
        try {
            told.get().forEach(one -> lines.add(what + " " + one));
        } catch (ExecutionException problem) {
            boolean isNotServed = problem.getCause() instanceof UnsupportedVersionException || problem.getCause() instanceof SecurityDisabledException;
            if (!isNotServed) {
                throw problem;
            }
            lines.add(what + " is not served");
        }
    }

    /**
     * Of a topic that is compacted the last record of each key: the cleaner may run at any time. Of others a digest of
     * every record, with its offset and time.
     */
    private void records(TopicDescription topic, String isolation) throws Exception {
        // The prepared transaction ends when the next coordinator comes.
        if (topic.isInternal() || topic.name().equals("prepared")) {
            return;
        }
        Properties properties = new Properties();
        properties.put("bootstrap.servers", bootstrap);
        properties.put("isolation.level", isolation);
        properties.put("key.deserializer", ByteArrayDeserializer.class.getName());
        properties.put("value.deserializer", ByteArrayDeserializer.class.getName());
        boolean isCompacted = topic.name().startsWith("compacted");
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(properties)) {
            for (int index = 0; index < topic.partitions().size(); index++) {
                TopicPartition partition = new TopicPartition(topic.name(), index);
                consumer.assign(List.of(partition));
                long start = consumer.beginningOffsets(List.of(partition)).get(partition);
                long end = consumer.endOffsets(List.of(partition)).get(partition);
                consumer.seek(partition, start);
                MessageDigest digest = MessageDigest.getInstance("SHA-256");
                Map<String, String> last = new HashMap<>();
                int count = 0;
                while (consumer.position(partition) < end) {
                    for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(500))) {
                        String text = told(record);
                        last.put(text(record.key()), text);
                        digest.update(text.getBytes(StandardCharsets.UTF_8));
                        count++;
                    }
                }
                String what = "records " + isolation + " " + partition + " " + start + "-" + end + " ";
                if (isCompacted) {
                    last.values().forEach(text -> lines.add(what + text));
                } else {
                    lines.add(what + count + " " + HexFormat.of().formatHex(digest.digest()));
                }
            }
        }
    }

    private static String told(ConsumerRecord<byte[], byte[]> record) {
        StringBuilder text = new StringBuilder();
        text.append(record.offset()).append('@').append(record.timestamp()).append(record.timestampType());
        text.append(' ').append(text(record.key())).append('=').append(text(record.value()));
        record.headers().forEach(header -> text.append(' ').append(header.key()).append(':').append(text(header.value())));
        return text.toString();
    }

    private static String text(byte[] bytes) {
        return bytes == null ? "null" : new String(bytes, StandardCharsets.UTF_8);
    }
}

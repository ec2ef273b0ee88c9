import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Clients that live through every change of the brokers, and do not know of it. */
class Clients {
    private static final long PATIENCE_S = 90;
    private static final int PER_ROUND = 20;

    private final String bootstrap;
    private final Set<String> features;
    private KafkaProducer<String, String> idempotent;
    private KafkaProducer<String, String> transactional;
    private final List<Member> members = new ArrayList<>();
    private int written;

    /** A consumer group of one, and what it has read. */
    private static final class Member {
        final String group;
        final KafkaConsumer<String, String> consumer;
        int read;

        Member(String bootstrap, String group, String protocol) {
            this.group = group;
            Properties properties = new Properties();
            properties.put("bootstrap.servers", bootstrap);
            properties.put("group.id", group);
            properties.put("group.protocol", protocol);
            properties.put("auto.offset.reset", "earliest");
            properties.put("enable.auto.commit", "false");
            properties.put("max.poll.interval.ms", "1800000");
            consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of("live"));
        }

        /** Every record once, in order: positions are committed, and members come back to them. */
        void readUpTo(int written) {
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_S);
            while (read < written) {
                expect(System.nanoTime() < deadline, "group " + group + " has read " + read + " of " + written);
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    expect(record.value().equals("value " + read), "group " + group + " reads " + record.value() + " for " + read);
                    read++;
                }
            }
            consumer.commitSync(Duration.ofSeconds(PATIENCE_S));
        }
    }

    Clients(String bootstrap, Set<String> features) {
        this.bootstrap = bootstrap;
        this.features = features;
    }

    void begin() throws Exception {
        idempotent = producer();
        transactional = producer("transactional.id", "open", "transaction.timeout.ms", "900000");
        transactional.initTransactions();
        members.add(new Member(bootstrap, "classic", "classic"));
        if (features.contains("consumer")) {
            members.add(new Member(bootstrap, "newer", "consumer"));
        }
        round();
        leaveOpen();
    }

    void goOn() throws Exception {
        round();
        transactional.send(new ProducerRecord<>("open", "the last of " + written)).get();
        transactional.commitTransaction();
        leaveOpen();
    }

    /** What stands in a transaction that is not over when the brokers end. */
    private void leaveOpen() throws Exception {
        transactional.beginTransaction();
        for (int number = 0; number < 5; number++) {
            transactional.send(new ProducerRecord<>("open", written + " " + number));
        }
        transactional.flush();
    }

    private void round() throws Exception {
        for (int end = written + PER_ROUND; written < end; written++) {
            long offset = idempotent.send(new ProducerRecord<>("live", "value " + written)).get().offset();
            expect(offset == written, "record " + written + " is at offset " + offset);
        }
        members.forEach(member -> member.readUpTo(written));
    }

    /** The next coordinator finishes what the one before had decided. */
    void awaitPrepared() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_S);
            TransactionState state;
            do {
                state = admin.describeTransactions(List.of("prepared")).description("prepared").get().state();
                expect(System.nanoTime() < deadline, "the prepared transaction is " + state);
                Thread.sleep(100);
            } while (state != TransactionState.COMPLETE_COMMIT);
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

    private static void expect(boolean holds, String otherwise) {
        if (!holds) {
            throw new AssertionError(otherwise);
        }
    }
}

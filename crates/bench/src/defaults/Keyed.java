// The load of `cargo xtask bench --only defaults`: keyed records from two producers, and a consumer group that
// reads along. All clients have their default settings. Each line of the input is one command:
//
//   open ADDRESS TOPIC PARTITIONS REPLICAS [SETTING=VALUE]          creates the topic and its clients; prints "done"
//   run ADDRESS TOPIC RECORDS RATE                                  prints "begin", and later the figures
//   close ADDRESS TOPIC                                             deletes the topic; prints "done"
//
// With the rate 0, the producers send as fast as they can, and nothing is read. The figures are the seconds, and
// the p50 and p99 in ms from the time at which a record is due until it is acknowledged, and until it is read.
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Keyed {
    static final int VALUE_BYTES = 1000;
    /** Kafka's controller refuses a request with 10,000 partitions. */
    static final int CREATED_AT_ONCE = 2500;

    final String address;
    final String topic;
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    final KafkaConsumer<byte[], byte[]> consumer;
    final Random random = new Random(1);
    final byte[] value = new byte[VALUE_BYTES];

    public static void main(String[] arguments) {
        var open = new HashMap<String, Keyed>();
        try (var input = new Scanner(System.in)) {
            while (input.hasNextLine()) {
                var words = input.nextLine().split(" ");
                var name = words[1] + " " + words[2];
                switch (words[0]) {
                    case "open" -> open.put(name, new Keyed(words));
                    case "run" -> open.get(name).run(Integer.parseInt(words[3]), Integer.parseInt(words[4]));
                    default -> open.remove(name).close();
                }
            }
        } catch (Exception error) {
            fail(error);
        }
        Runtime.getRuntime().halt(0);
    }

    static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    Keyed(String[] words) throws Exception {
        address = words[1];
        topic = words[2];
        int partitions = Integer.parseInt(words[3]);
        create(partitions, Short.parseShort(words[4]), words.length > 5 ? words[5].split("=") : null);
        random.nextBytes(value);
        for (int i = 0; i < 2; i++) {
            var producer = new KafkaProducer<>(Map.of("bootstrap.servers", address), new ByteArraySerializer(), new ByteArraySerializer());
            // Every partition is served, and knows the producer, before anything is measured.
            for (int partition = 0; partition < partitions; partition++) {
                producer.send(new ProducerRecord<>(topic, partition, null, value));
            }
            producer.flush();
            producers.add(producer);
        }
        consumer = subscribe(partitions);
        System.out.println("done");
    }

    KafkaConsumer<byte[], byte[]> subscribe(int partitions) {
        var consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", address, "group.id", topic), new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        while (consumer.assignment().size() < partitions) consumer.poll(Duration.ofMillis(50));
        return consumer;
    }

    void create(int partitions, short replicas, String[] setting) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            int count = Math.min(partitions, CREATED_AT_ONCE);
            var configs = setting == null ? Map.<String, String>of() : Map.of(setting[0], setting[1]);
            admin.createTopics(List.of(new NewTopic(topic, count, replicas).configs(configs))).all().get();
            while (count < partitions) {
                count = Math.min(partitions, count + CREATED_AT_ONCE);
                admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(count))).all().get();
            }
        }
    }

    void run(int records, int rate) throws Exception {
        long[] acknowledged = new long[records], read = new long[records];
        var reading = rate > 0 ? readAlong(read) : CompletableFuture.completedFuture(null);
        System.out.println("begin");
        long begun = System.nanoTime();
        for (int i = 0; i < records; i++) {
            long due = rate > 0 ? begun + i * 1_000_000_000L / rate : System.nanoTime();
            for (long left; (left = due - System.nanoTime()) > 0;) LockSupport.parkNanos(left);
            ByteBuffer.wrap(value).putLong(due);
            int at = i;
            var key = Long.toString(random.nextLong()).getBytes();
            producers.get(i % 2).send(new ProducerRecord<>(topic, key, value), (sent, error) -> {
                if (error != null) fail(error);
                acknowledged[at] = System.nanoTime() - due;
            });
        }
        producers.forEach(KafkaProducer::flush);
        double seconds = (System.nanoTime() - begun) / 1e9;
        reading.get(5, TimeUnit.MINUTES);
        System.out.println(seconds + " " + percentiles(acknowledged) + " " + percentiles(read));
    }

    /** Skips the records of earlier runs, and reads the next ones on another thread. */
    CompletableFuture<?> readAlong(long[] latencies) {
        consumer.seekToEnd(consumer.assignment());
        consumer.assignment().forEach(consumer::position);
        // The first fetch names all partitions.
        consumer.poll(Duration.ofMillis(600));
        return CompletableFuture.runAsync(() -> {
            for (int count = 0; count < latencies.length;) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    latencies[count++] = System.nanoTime() - ByteBuffer.wrap(record.value()).getLong();
                }
            }
        });
    }

    static String percentiles(long[] nanos) {
        Arrays.sort(nanos);
        return String.format(Locale.ROOT, "%.3f %.3f", nanos[nanos.length / 2] / 1e6, nanos[(int) (nanos.length * 0.99)] / 1e6);
    }

    void close() throws Exception {
        producers.forEach(KafkaProducer::close);
        consumer.close();
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.deleteTopics(List.of(topic)).all().get();
        }
        System.out.println("done");
    }
}

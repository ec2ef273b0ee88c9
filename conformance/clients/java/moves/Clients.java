import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * A producer and groups that run until the input ends. Arguments: the brokers, the topic, the first number, and
 * the groups. The name of a group begins with its type. Prints "ok N" or "failed N" for each record that it
 * writes, and "GROUP N" for each that a group reads.
 */
public class Clients {
    private static final Duration POLL = Duration.ofMillis(500);
    private static volatile boolean isEnding;

    public static void main(String[] args) throws Exception {
        var threads = new ArrayList<Thread>();
        threads.add(new Thread(() -> produce(args[0], args[1], Integer.parseInt(args[2]))));
        for (String group : List.of(args).subList(3, args.length)) {
            threads.add(new Thread(() -> consume(args[0], args[1], group)));
        }
        threads.forEach(Thread::start);
        System.in.readAllBytes();
        isEnding = true;
        for (Thread thread : threads) {
            thread.join();
        }
    }

    private static void produce(String brokers, String topic, int first) {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "request.timeout.ms", 10_000, "delivery.timeout.ms", 30_000);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int n = first; !isEnding; n++) {
                String value = Integer.toString(n);
                producer.send(new ProducerRecord<>(topic, "key-" + n % 40, value), (sent, error) -> System.out.println((error == null ? "ok " : "failed ") + value));
                pause();
            }
        }
    }

    private static void consume(String brokers, String topic, String group) {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", brokers, "group.id", group));
        if (group.startsWith("share")) {
            try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(topic));
                while (!isEnding) {
                    consumer.poll(POLL).forEach(record -> System.out.println(group + " " + record.value()));
                }
                consumer.commitSync();
            }
            return;
        }
        settings.put("auto.offset.reset", "earliest");
        if (group.startsWith("streams")) {
            stream(settings, topic, group);
            return;
        }
        settings.put("auto.commit.interval.ms", 500);
        settings.put("group.protocol", group.startsWith("consumer") ? "consumer" : "classic");
        if (group.startsWith("cooperative")) {
            settings.put("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
        }
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!isEnding) {
                consumer.poll(POLL).forEach(record -> System.out.println(group + " " + record.value()));
            }
        }
    }

    private static void stream(Map<String, Object> settings, String topic, String group) {
        var properties = new Properties();
        properties.putAll(settings);
        properties.remove("group.id");
        properties.putAll(Map.of("application.id", group, "group.protocol", "streams", "commit.interval.ms", 500, "poll.ms", 500));
        var builder = new StreamsBuilder();
        builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())).foreach((key, value) -> System.out.println(group + " " + value));
        try (var streams = new KafkaStreams(builder.build(), properties)) {
            streams.setUncaughtExceptionHandler(Clients::afterFailure);
            streams.start();
            while (!isEnding) {
                pause();
            }
        }
    }

    /**
     * Kafka Streams 4.4 unsubscribes and subscribes again when the coordinator does not know its member. If a heartbeat is
     * refused in between, the first step ends after the second, and the thread is left without a subscription.
     */
    private static StreamThreadExceptionResponse afterFailure(Throwable error) {
        boolean isUnsubscribed = error.getCause() instanceof IllegalStateException cause
            && String.valueOf(cause.getMessage()).startsWith("Consumer is not subscribed");
        return isUnsubscribed ? StreamThreadExceptionResponse.REPLACE_THREAD : StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    }

    private static void pause() {
        try {
            Thread.sleep(25);
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }
}

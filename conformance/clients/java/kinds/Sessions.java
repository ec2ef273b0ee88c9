import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client for conformance/tests/test_kinds.py. checks/kinds/clients.py describes the commands. */
public class Sessions {
    private KafkaProducer<String, String> producer;
    private KafkaConsumer<String, String> consumer;
    private String topic;
    private boolean sendsOffsets;

    public static void main(String[] args) {
        var sessions = new HashMap<String, Sessions>();
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            var words = List.of(line.split(" "));
            var session = sessions.computeIfAbsent(words.get(0), name -> new Sessions());
            threads.execute(() -> System.out.println(words.get(0) + " " + session.reply(words.get(1), words.subList(2, words.size()))));
        });
        System.exit(0);
    }

    private synchronized String reply(String command, List<String> words) {
        try {
            return "done " + serve(command, words);
        } catch (Exception problem) {
            return ("failed " + problem + (problem.getCause() == null ? "" : ", from " + problem.getCause())).replace('\n', ' ');
        }
    }

    private String serve(String command, List<String> words) throws Exception {
        switch (command) {
            case "send" -> {
                return send(words);
            }
            case "poll" -> {
                return poll();
            }
            case "producer" -> openProducer(words.get(0), words.size() > 1 ? words.get(1) : null);
            case "begin" -> producer.beginTransaction();
            case "end" -> end(words.get(0));
            case "consumer" -> openConsumer(words);
            case "seek" -> seek(Long.parseLong(words.get(0)), words.subList(1, words.size()));
            case "commit" -> consumer.commitSync();
            case "leave" -> consumer.close();
            case "close" -> producer.close();
            default -> throw new IllegalArgumentException(command);
        }
        return "";
    }

    private void openProducer(String servers, String transactionalId) {
        if (producer != null) {
            producer.close();
        }
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", servers));
        settings.put("transactional.id", transactionalId);
        for (var setting : System.getenv().getOrDefault("PRODUCER_SETTINGS", "").split(" ")) {
            if (!setting.isEmpty()) {
                settings.put(setting.split("=")[0], setting.split("=")[1]);
            }
        }
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        sendsOffsets = false;
        if (transactionalId != null) {
            producer.initTransactions();
        }
    }

    private String send(List<String> words) throws Exception {
        var sent = new ArrayList<Future<RecordMetadata>>();
        for (int at = 0; at < words.size(); at += 5) {
            var it = words.subList(at, at + 5);
            var value = it.get(4).equals("-") ? null : it.get(4);
            sent.add(producer.send(new ProducerRecord<>(it.get(0), Integer.valueOf(it.get(1)), Long.valueOf(it.get(2)), it.get(3), value)));
        }
        var offsets = new StringBuilder();
        for (var future : sent) {
            offsets.append(future.get().offset()).append(' ');
        }
        return offsets.toString();
    }

    private void end(String outcome) {
        if (sendsOffsets) {
            var positions = new HashMap<TopicPartition, OffsetAndMetadata>();
            consumer.assignment().forEach(partition -> positions.put(partition, new OffsetAndMetadata(consumer.position(partition))));
            producer.sendOffsetsToTransaction(positions, consumer.groupMetadata());
        }
        if (outcome.equals("commit")) {
            producer.commitTransaction();
        } else {
            producer.abortTransaction();
        }
    }

    private void openConsumer(List<String> words) {
        if (words.size() > 3) {
            openProducer(words.get(0), words.get(3));
            sendsOffsets = true;
        }
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", words.get(0), "group.id", words.get(1), "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "isolation.level", "read_committed", "max.poll.records", 1);
        topic = words.get(2);
        consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
    }

    private String poll() {
        for (var it : consumer.poll(Duration.ofMillis(100))) {
            return it.partition() + " " + it.offset() + " " + it.timestamp() + " " + it.key() + " " + (it.value() == null ? "-" : it.value());
        }
        return "";
    }

    private void seek(long time, List<String> partitions) {
        var times = new HashMap<TopicPartition, Long>();
        partitions.forEach(partition -> times.put(new TopicPartition(topic, Integer.parseInt(partition)), time));
        consumer.offsetsForTimes(times).forEach((partition, found) -> consumer.seek(partition, new OffsetAndMetadata(found.offset(), found.leaderEpoch(), "")));
    }
}

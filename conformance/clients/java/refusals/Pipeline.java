import java.io.FileReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java side of tests/production/test_refusals.py. It answers each line of its input with the last result of "leader". */
public class Pipeline {
    public static void main(String[] args) throws Exception {
        KafkaProducer<String, String> producer = null;
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        String topic = null;
        boolean isTransactional = false;
        int leader = -1;
        for (String line; (line = IO.readln()) != null; IO.println(leader)) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "open" -> {
                    var settings = new Properties();
                    settings.load(new FileReader(args[1]));
                    settings.put("bootstrap.servers", args[0]);
                    settings.put("linger.ms", "100");
                    settings.put("metadata.max.age.ms", "500");
                    topic = words[1];
                    isTransactional = Boolean.parseBoolean(words[2]);
                    if (isTransactional) settings.put("transactional.id", topic);
                    producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                    producer.partitionsFor(topic);
                    if (isTransactional) {
                        producer.initTransactions();
                        producer.beginTransaction();
                    }
                    // With only one connection, the producer would ask for metadata behind a batch that is held back.
                    for (int partition = 0; partition < 3; partition++) {
                        producer.send(new ProducerRecord<>("everywhere", partition, "", "")).get();
                    }
                }
                case "send" -> sent.add(producer.send(new ProducerRecord<>(topic, 0, words[1], "x".repeat(Integer.parseInt(words[2])))));
                case "flush" -> {
                    for (var record : sent) record.get();
                }
                case "leader" -> leader = producer.partitionsFor(topic).stream().filter(it -> it.partition() == 0).findAny().orElseThrow().leader().id();
                case "close" -> {
                    if (isTransactional) producer.commitTransaction();
                    producer.close();
                }
                default -> throw new IllegalArgumentException(line);
            }
        }
    }
}

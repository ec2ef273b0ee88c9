import java.io.FileInputStream;
import java.io.InputStream;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Logs in and writes a record, with every release since 0.10.2: {@code Login BOOTSTRAP TOPIC PROPERTIES}. */
public class Login {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        try (InputStream file = new FileInputStream(arguments[2])) {
            settings.load(file);
        }
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("max.block.ms", "20000");
        for (String part : new String[] {"key.", "value."}) {
            settings.put(part + "serializer", "org.apache.kafka.common.serialization.StringSerializer");
        }
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings)) {
            producer.send(new ProducerRecord<>(arguments[1], "k", "v")).get();
        } catch (Exception refused) {
            System.err.println(refused);
            System.exit(1);
        }
    }
}

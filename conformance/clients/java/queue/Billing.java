import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.HashMap;
import java.util.Map;

/** The user's code in the Java worker of docs/share-groups.md. See checks/queues.py. */
public class Billing {
    public static class BankUnavailable extends Exception {}

    public static class InvalidOrder extends Exception {}

    private static final Map<String, Integer> ATTEMPTS = new HashMap<>();

    public static void charge(String order) throws BankUnavailable, InvalidOrder {
        String job = order.split(" ")[0];
        int attempt = ATTEMPTS.merge(job, 1, Integer::sum);
        try {
            String line = job + " " + System.currentTimeMillis() + "\n";
            Files.writeString(Path.of(System.getenv("JOURNAL")), line, StandardOpenOption.APPEND);
            if (job.startsWith("slow")) Thread.sleep(500);
        } catch (IOException | InterruptedException error) {
            throw new IllegalStateException(error);
        }
        if (job.equals("invalid")) throw new InvalidOrder();
        if (job.equals("never") || job.equals("third") && attempt < 3) throw new BankUnavailable();
    }
}

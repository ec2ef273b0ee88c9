import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Set;

/**
 * Clients that keep running while the nodes of a cluster are replaced, and a dump of the cluster's content. Started as
 * {@code java Adoption BOOTSTRAP REPLICAS FEATURE...}. Reads one command from each line of its input and prints
 * {@code done}, or {@code failed} with the reason.
 */
public class Adoption {
    public static void main(String[] args) throws Exception {
        Set<String> features = Set.copyOf(Arrays.asList(args).subList(2, args.length));
        Content content = new Content(args[0], Short.parseShort(args[1]), features);
        Clients clients = new Clients(args[0], features);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            List<String> words = List.of(line.split(" "));
            try {
                switch (words.get(0)) {
                    case "fill" -> {
                        content.make();
                        clients.begin();
                    }
                    // One more round of the clients that stay.
                    case "go-on" -> clients.goOn();
                    case "await-prepared" -> clients.awaitPrepared();
                    case "state" -> Files.write(Path.of(words.get(1)), new State(args[0]).lines());
                    default -> throw new IllegalArgumentException("no command named " + line);
                }
                System.out.println("done");
            } catch (Throwable problem) {
                problem.printStackTrace();
                System.out.println("failed " + problem.toString().replace('\n', ' '));
            }
        }
        // Ends without closing the clients, because the brokers may be gone.
        Runtime.getRuntime().halt(0);
    }
}

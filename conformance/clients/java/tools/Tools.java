import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;

import org.apache.kafka.common.utils.internals.Exit;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.StreamSupport;

import org.slf4j.LoggerFactory;

/**
 * Runs Apache Kafka's tools one after the other in this process, which saves the start of a process for each.
 * Each line of the input is a call, and each line of the output its result, both as JSON. Some tools end the process
 * if an option is wrong. Then the result has no exit code, because it is that of the process.
 */
public final class Tools {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final long HOOK_MS_MAX = 10_000;
    private static final PrintStream RESULTS = System.out;
    private static ByteArrayOutputStream output;
    private static ByteArrayOutputStream errors;

    public static void main(String[] arguments) throws Exception {
        // Logging keeps the standard error of the process. What a tool prints itself is captured.
        LoggerFactory.getLogger(Tools.class);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> report(JSON.createObjectNode())));
        Set<Thread> own = Set.copyOf(hooks().keySet());
        BufferedReader calls = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = calls.readLine()) != null; ) {
            ObjectNode result = run(JSON.readTree(line));
            for (Thread hook : List.copyOf(hooks().keySet())) {
                if (!own.contains(hook)) {
                    hooks().remove(hook);
                    hook.start();
                    hook.join(HOOK_MS_MAX);
                }
            }
            report(result);
        }
        Runtime.getRuntime().halt(0);
    }

    /** What the process does at its end. Some tools print their summary there. */
    @SuppressWarnings("unchecked")
    private static Map<Thread, Thread> hooks() throws ReflectiveOperationException {
        Field hooks = Class.forName("java.lang.ApplicationShutdownHooks").getDeclaredField("hooks");
        hooks.setAccessible(true);
        return (Map<Thread, Thread>) hooks.get(null);
    }

    private static void report(ObjectNode result) {
        result.put("stdout", output.toString(StandardCharsets.UTF_8));
        result.put("stderr", errors.toString(StandardCharsets.UTF_8));
        RESULTS.println(result);
    }

    private static ObjectNode run(JsonNode call) throws Exception {
        output = new ByteArrayOutputStream();
        errors = new ByteArrayOutputStream();
        System.setIn(new ByteArrayInputStream(call.get("stdin").asText().getBytes(StandardCharsets.UTF_8)));
        System.setOut(new PrintStream(output, true, StandardCharsets.UTF_8));
        System.setErr(new PrintStream(errors, true, StandardCharsets.UTF_8));
        CompletableFuture<Integer> code = new CompletableFuture<>();
        Exit.Procedure exit = (status, message) -> {
            code.complete(status);
            // A tool expects that this call never returns. An exception could be caught.
            while (true) {
                LockSupport.park();
            }
        };
        Exit.setExitProcedure(exit);
        Exit.setHaltProcedure(exit);
        Method main = Class.forName(call.get("class").asText()).getMethod("main", String[].class);
        String[] arguments = StreamSupport.stream(call.get("arguments").spliterator(), false).map(JsonNode::asText).toArray(String[]::new);
        Thread tool = new Thread(() -> code.complete(call(main, arguments)), "main");
        tool.setDaemon(true);
        tool.start();
        ObjectNode result = JSON.createObjectNode();
        try {
            // The threads of some tools go on when `main` has returned.
            int ended = code.get(call.get("seconds").asInt(), TimeUnit.SECONDS);
            if (ended == 0 && call.get("is_endless").asBoolean()) {
                Thread.sleep(1000 * call.get("seconds").asLong());
                ended = -1;
            }
            result.put("code", ended);
        } catch (TimeoutException late) {
            result.put("code", -1);
        }
        return result;
    }

    /** The exit code that Java gives to a program that ends like this. */
    private static int call(Method main, String[] arguments) {
        try {
            main.invoke(null, (Object) arguments);
            return 0;
        } catch (InvocationTargetException thrown) {
            System.err.print("Exception in thread \"main\" ");
            thrown.getCause().printStackTrace();
            return 1;
        } catch (IllegalAccessException impossible) {
            throw new AssertionError(impossible);
        }
    }
}

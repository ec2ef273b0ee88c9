package org.apache.kafka.common.test.junit;

import java.io.File;
import java.io.IOException;
import java.io.Writer;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.network.ListenerName;

/** A process of Kalda with its settings and directories. */
class KaldaNode {
    private static final String BINARY = System.getProperty("kalda");
    private static final long SECONDS_MAX = 60;
    private static final int PORTS_FROM = 61_000;
    private static final int WORKER = Integer.getInteger("worker");
    private static final int WORKERS = Integer.getInteger("workers");
    private static final Set<KaldaNode> READY = ConcurrentHashMap.newKeySet();
    private static final AtomicInteger NEXT_PORT = new AtomicInteger(ThreadLocalRandom.current().nextInt(10_000));

    final int id;
    final boolean isBroker;
    final boolean isController;
    final Path home;
    final int brokerPort = freePort();
    final int controllerPort = freePort();
    private final int metricsPort = freePort();
    final Properties settings = new Properties();
    private Process process;

    KaldaNode(int id, boolean isBroker, boolean isController, Path home) throws IOException {
        this.id = id;
        this.isBroker = isBroker;
        this.isController = isController;
        this.home = Files.createDirectories(home);
        settings.setProperty("metrics.listener", "localhost:" + metricsPort);
        settings.setProperty("metrics.anonymous.enable", "true");
        // The tests expect Kafka's default on any number of brokers.
        settings.putIfAbsent("default.replication.factor", "1");
        // Kafka deletes an expired segment from the tier at once.
        settings.setProperty("store.delete.delay.ms", "0");
        // ConfigCommandIntegrationTest names a key store there.
        settings.setProperty("allowed.locations", "/temp/test.jks");
    }

    /** Below these ports are those of outgoing connections. Each worker of pytest has its own share. */
    static int freePort() {
        while (true) {
            int port = PORTS_FROM + NEXT_PORT.getAndIncrement() % ((65_536 - PORTS_FROM) / WORKERS) * WORKERS + WORKER;
            try (ServerSocket socket = new ServerSocket(port)) {
                return socket.getLocalPort();
            } catch (IOException taken) {
                // Tries the next one.
            }
        }
    }

    Path metadataDirectory() {
        return Path.of(settings.getProperty("metadata.log.dir"));
    }

    int port(ListenerName listener) {
        for (String one : settings.getProperty("advertised.listeners", settings.getProperty("listeners")).split(",")) {
            if (ListenerName.normalised(one.split(":")[0]).equals(listener)) {
                return Integer.parseInt(one.substring(one.lastIndexOf(':') + 1));
            }
        }
        throw new IllegalArgumentException("node " + id + " has no listener " + listener.value());
    }

    KafkaConfig config() {
        Map<String, Object> values = new HashMap<>();
        settings.forEach((name, value) -> values.put(name.toString(), value));
        return new KafkaConfig(values, false);
    }

    void format(List<String> options) throws Exception {
        List<String> command = new ArrayList<>(List.of(BINARY, "storage", "format", "--config", writeSettings()));
        command.addAll(options);
        Process format = run(command);
        if (format.waitFor() != 0) {
            String problem = output();
            if (problem.contains("Kalda runs no Java classes")) {
                throw new UnsupportedOperationException("only in Java: " + problem);
            }
            throw new IllegalStateException(command + "\n" + problem);
        }
    }

    void start() {
        try {
            READY.remove(this);
            Files.deleteIfExists(log().toPath());
            process = run(List.of(BINARY, "start", writeSettings()));
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    void awaitReady() throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS_MAX);
        while (!output().contains("Kafka Server started") || isBroker && !output().contains("to RUNNING")) {
            if (!isAlive() || System.nanoTime() > end) {
                throw new IllegalStateException("node " + id + " does not start:\n" + output());
            }
            Thread.sleep(10);
        }
        READY.add(this);
    }

    /** Kafka's tests expect that all nodes know a change as soon as one does. A node without a controller cannot. */
    static void awaitSameMetadata() throws InterruptedException {
        READY.removeIf(node -> !node.isAlive());
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(5);
        try {
            long newest = 0;
            for (KaldaNode node : READY) {
                newest = Math.max(newest, node.metadataEnd());
            }
            for (KaldaNode node : READY) {
                while (node.metadataEnd() < newest && System.nanoTime() < end) {
                    Thread.sleep(10);
                }
            }
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    void startAndAwait() {
        start();
        try {
            awaitReady();
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    Stream<File> logDirectories() {
        String several = settings.getProperty("log.dirs", settings.getProperty("log.dir"));
        return Stream.of(several.split(",")).map(File::new);
    }

    /** A connection with all permissions. */
    Socket connect() throws IOException {
        return hasOwnListener() ? OwnListener.connect(ownPort(), OwnListener.ADMIN) : new Socket("localhost", brokerPort);
    }

    Admin admin() {
        return OwnListener.admin(ownPort(), isController);
    }

    private int ownPort() {
        return port(new ListenerName(OwnListener.NAME));
    }

    boolean hasOwnListener() {
        return settings.getProperty("listeners").contains(OwnListener.NAME + ":");
    }

    /** The end of the metadata that this node has applied. */
    long metadataEnd() throws IOException {
        String page;
        try (var body = URI.create("http://localhost:" + metricsPort + "/metrics").toURL().openStream()) {
            page = new String(body.readAllBytes(), StandardCharsets.UTF_8);
        }
        return metric(page, "kalda_quorum_high_watermark") - metric(page, "kalda_metadata_lag");
    }

    private static long metric(String page, String name) {
        String line = page.lines().filter(one -> one.startsWith(name + " ")).findFirst().orElseThrow();
        return (long) Double.parseDouble(line.split(" ")[1]);
    }

    boolean isAlive() {
        return process != null && process.isAlive();
    }

    void stop() {
        if (process == null) {
            return;
        }
        process.destroy();
        try {
            if (!process.waitFor(SECONDS_MAX, TimeUnit.SECONDS)) {
                throw new AssertionError("node " + id + " does not stop");
            }
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }

    void kill() throws InterruptedException {
        if (process != null) {
            process.destroyForcibly().waitFor();
        }
    }

    private Process run(List<String> command) throws IOException {
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(log());
        String accounts = System.getProperty("java.security.auth.login.config");
        if (accounts != null) {
            builder.environment().put("KAFKA_OPTS", "-Djava.security.auth.login.config=" + accounts);
        }
        return builder.start();
    }

    private File log() {
        return home.resolve("output").toFile();
    }

    private String output() throws IOException {
        return Files.readString(log().toPath());
    }

    private String writeSettings() throws IOException {
        Path file = home.resolve("server.properties");
        try (Writer writer = Files.newBufferedWriter(file)) {
            settings.store(writer, null);
        }
        return file.toString();
    }
}

package org.apache.kafka.common.test.junit;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.server.KRaftQuorumImplementation;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import kafka.server.QuorumTestHarnessFaultHandlerFactory;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.MetadataVersion;
import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/** The controller and the brokers of a test that inherits from QuorumTestHarness. */
public final class KaldaQuorum extends KRaftQuorumImplementation {
    private static final String CONTROLLER = "CONTROLLER";
    /** Gives the clients of the listener CLIENT the user `client`. */
    private static final String USER_OF_LISTENER = "kafka.api.AbstractAuthorizerIntegrationTest$PrincipalBuilder";

    private final KaldaNode controller;
    private final List<KaldaNode> brokers = new ArrayList<>();
    private final List<String> format;

    public KaldaQuorum(
            Properties settings,
            SecurityProtocol protocol,
            Seq<SecurityProtocol> more,
            MetadataVersion version,
            Formatter formatter,
            QuorumTestHarnessFaultHandlerFactory faults) {
        this(controller(settings, protocol, CollectionConverters.asJava(more)), Uuid.randomUuid().toString(), version, formatter, faults);
    }

    private KaldaQuorum(
            KaldaNode controller, String clusterId, MetadataVersion version, Formatter formatter, QuorumTestHarnessFaultHandlerFactory faults) {
        super(NodeViews.controller(controller, controller.config(), clusterId), faults, controller.home.toFile(),
                new CompletableFuture<>(), clusterId, null, faults.faultHandler());
        this.controller = controller;
        MetadataVersion newest = MetadataVersion.LATEST_PRODUCTION;
        format = List.of("--cluster-id", clusterId, "--ignore-formatted",
                "--release-version", (version.isLessThan(newest) ? version : newest).version());
        List<String> options = new ArrayList<>(format);
        scramAccounts(formatter).forEach(account -> options.addAll(List.of("--add-scram", account)));
        start(controller, options);
    }

    private static KaldaNode controller(Properties given, SecurityProtocol protocol, List<SecurityProtocol> more) {
        int id = Integer.parseInt(given.getProperty("node.id", "1000"));
        KaldaNode node = node(id, true);
        Properties settings = node.settings;
        copy(given, settings);
        List<String> names = new ArrayList<>(List.of(CONTROLLER));
        more.forEach(one -> names.add(one.name));
        settings.setProperty("node.id", Integer.toString(id));
        settings.setProperty("process.roles", "controller");
        settings.setProperty("listeners", names.stream().map(name -> name + "://localhost:0").collect(Collectors.joining(",")));
        settings.setProperty("listener.security.protocol.map", Stream.concat(Stream.of(CONTROLLER + ":" + protocol),
                more.stream().map(one -> one + ":" + one)).collect(Collectors.joining(",")));
        settings.setProperty("log.dirs", node.home.resolve("disk0").toString());
        settings.setProperty("metadata.log.dir", node.home.resolve("disk0").toString());
        settings.setProperty("log.segment.delete.delay.ms", "1000");
        choosePorts(settings);
        addOwnListener(settings);
        settings.setProperty("controller.listener.names", String.join(",", names) + "," + OwnListener.NAME);
        settings.setProperty("controller.quorum.voters", id + "@localhost:" + node.port(new ListenerName(CONTROLLER)));
        return node;
    }

    private static KaldaNode node(int id, boolean isController) {
        try {
            return new KaldaNode(id, !isController, isController, Files.createTempDirectory("kalda-node" + id + "-"));
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void copy(Map<?, ?> from, Properties to) {
        from.forEach((name, value) -> {
            if (value != null) {
                to.setProperty(name.toString(), KaldaCluster.textOf(value));
            }
        });
        KaldaCluster.UNSTABLE.forEach(to::remove);
    }

    /** The listeners of a test have port 0. It reads the real ports after the start. */
    private static void choosePorts(Properties settings) {
        String listeners = Stream.of(settings.getProperty("listeners").split(","))
                .map(one -> one.endsWith(":0") ? one.substring(0, one.length() - 1) + KaldaNode.freePort() : one)
                .collect(Collectors.joining(","));
        settings.setProperty("listeners", listeners);
        if (settings.getProperty("advertised.listeners", "").contains(":0")) {
            settings.remove("advertised.listeners");
        }
    }

    private static void addOwnListener(Properties settings) {
        OwnListener.addTo(settings, KaldaNode.freePort());
        if (USER_OF_LISTENER.equals(settings.getProperty("principal.builder.class"))) {
            settings.remove("principal.builder.class");
            try {
                OwnListener.logInClients(settings, "CLIENT", "client");
            } catch (IOException error) {
                throw new IllegalStateException(error);
            }
        }
    }

    @SuppressWarnings("unchecked")
    private static List<String> scramAccounts(Formatter formatter) {
        try {
            Field accounts = Formatter.class.getDeclaredField("scramArguments");
            accounts.setAccessible(true);
            return (List<String>) accounts.get(formatter);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void start(KaldaNode node, List<String> format) {
        try {
            node.format(format);
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
        node.startAndAwait();
    }

    @Override
    public KafkaBroker createBroker(KafkaConfig config, Time time, boolean startup, Option<String> threadNamePrefix) {
        KaldaNode node = node(config.nodeId(), false);
        copy(config.originals(), node.settings);
        choosePorts(node.settings);
        addOwnListener(node.settings);
        // Some tests have relative paths.
        node.settings.setProperty("log.dirs",
                config.logDirs().stream().map(path -> new File(path).getAbsolutePath()).collect(Collectors.joining(",")));
        node.settings.setProperty("metadata.log.dir", new File(config.metadataLogDir()).getAbsolutePath());
        node.settings.setProperty("controller.quorum.voters", controller.settings.getProperty("controller.quorum.voters"));
        try {
            node.format(format);
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
        brokers.add(node);
        KafkaBroker broker = NodeViews.broker(node, config, clusterId());
        if (startup) {
            broker.startup();
        }
        return broker;
    }

    @Override
    public void shutdown() {
        try {
            for (KaldaNode broker : brokers) {
                broker.kill();
            }
            controller.kill();
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }
}

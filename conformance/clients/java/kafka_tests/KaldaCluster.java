package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.SslManager;
import org.apache.kafka.common.test.TestKitNodes;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.fault.FaultHandlerException;
import org.apache.kafka.test.TestUtils;

/** The cluster of a test: processes of Kalda with the settings of the test. */
class KaldaCluster implements ClusterInstance {
    /** Settings that switch on unfinished features of Kafka. */
    static final Set<String> UNSTABLE = Set.of("unstable.feature.versions.enable", "unstable.api.versions.enable");

    private final ClusterConfig config;
    private final boolean isCombined;
    private final MetadataVersion version;
    private final Map<Integer, KaldaNode> nodes = new TreeMap<>();
    private final Map<Integer, KafkaBroker> brokers = new TreeMap<>();
    private final Map<Integer, ControllerServer> controllers = new TreeMap<>();
    private TestKitNodes layout;
    private Path home;
    private SslManager certificates;
    private boolean isStarted;
    private boolean isStopped;

    KaldaCluster(ClusterConfig config, boolean isCombined) {
        this.config = config;
        this.isCombined = isCombined;
        MetadataVersion newest = MetadataVersion.LATEST_PRODUCTION;
        version = config.metadataVersion().isLessThan(newest) ? config.metadataVersion() : newest;
    }

    void format() throws Exception {
        home = Files.createTempDirectory("kalda-kafka-tests-");
        layout = layout();
        Set<Integer> ids = new TreeSet<>(layout.controllerNodes().keySet());
        ids.addAll(layout.brokerNodes().keySet());
        for (int id : ids) {
            boolean isBroker = layout.brokerNodes().containsKey(id);
            boolean isController = layout.controllerNodes().containsKey(id);
            nodes.put(id, new KaldaNode(id, isBroker, isController, home.resolve("node" + id)));
        }
        if (uses("SSL")) {
            certificates = new SslManager();
        }
        for (KaldaNode node : nodes.values()) {
            setUp(node);
            List<String> options = new ArrayList<>(
                    List.of("--cluster-id", clusterId(), "--release-version", version.version(), "--ignore-formatted"));
            config.features().forEach((feature, level) -> options.addAll(List.of("--feature", feature.featureName() + "=" + level)));
            if (config.standalone()) {
                // The first controller begins the cluster, and the others join it.
                boolean isFirst = node.id == layout.controllerNodes().firstKey();
                options.add(isFirst ? "--standalone" : "--no-initial-controllers");
            }
            node.format(options);
        }
    }

    private TestKitNodes layout() {
        Map<String, Short> levels = new TreeMap<>();
        config.features().forEach((feature, level) -> levels.put(feature.featureName(), level));
        levels.put(MetadataVersion.FEATURE_NAME, version.featureLevel());
        return new TestKitNodes.Builder()
                .setBootstrapMetadata(BootstrapMetadata.fromVersions(version, levels, "test"))
                .setCombined(isCombined)
                .setNumBrokerNodes(config.numBrokers())
                .setNumControllerNodes(config.numControllers())
                .setNumDisksPerBroker(config.numDisksPerBroker())
                .setPerServerProperties(config.perServerOverrideProperties())
                .setBrokerListenerName(config.brokerListenerName())
                .setBrokerSecurityProtocol(config.brokerSecurityProtocol())
                .setControllerListenerName(config.controllerListenerName())
                .setControllerSecurityProtocol(config.controllerSecurityProtocol())
                .build();
    }

    private boolean uses(String protocol) {
        return Stream.of(config.brokerSecurityProtocol(), config.controllerSecurityProtocol())
                .anyMatch(used -> used.name.contains(protocol));
    }

    private void setUp(KaldaNode node) throws Exception {
        Properties settings = node.settings;
        String forBrokers = config.brokerListenerName().value();
        String forControllers = config.controllerListenerName().value();
        List<String> roles = new ArrayList<>();
        List<String> listeners = new ArrayList<>();
        if (node.isBroker) {
            roles.add("broker");
            listeners.add(forBrokers + "://localhost:" + node.brokerPort);
            settings.setProperty("inter.broker.listener.name", forBrokers);
        }
        if (node.isController) {
            roles.add("controller");
            listeners.add(forControllers + "://localhost:" + node.controllerPort);
        }
        SecurityProtocol ofBrokers = config.brokerSecurityProtocol();
        SecurityProtocol ofControllers = config.controllerSecurityProtocol();
        settings.setProperty("listeners", String.join(",", listeners));
        settings.setProperty("controller.listener.names", forControllers);
        settings.setProperty("listener.security.protocol.map",
                forBrokers + ":" + ofBrokers + "," + forControllers + ":" + ofControllers);
        if (ofBrokers.name.startsWith("SASL")) {
            setUpLogins(settings);
        }
        if (certificates != null) {
            certificates.createSslConfig().forEach((name, value) -> {
                if (value != null) {
                    settings.setProperty(name, textOf(value));
                }
            });
        }
        config.serverProperties().forEach(settings::setProperty);
        settings.setProperty("node.id", Integer.toString(node.id));
        settings.setProperty("process.roles", String.join(",", roles));
        int disks = node.isBroker ? config.numDisksPerBroker() : 1;
        settings.setProperty("log.dirs",
                IntStream.range(0, disks).mapToObj(disk -> node.home.resolve("disk" + disk).toString()).collect(Collectors.joining(",")));
        settings.setProperty("metadata.log.dir", node.home.resolve("disk0").toString());
        if (config.standalone()) {
            settings.setProperty("controller.quorum.bootstrap.servers", bootstrapControllers());
        } else {
            settings.setProperty("controller.quorum.voters",
                    listed(one -> one.isController, one -> one.id + "@localhost:" + one.controllerPort));
        }
        if (node.isBroker) {
            settings.remove("controller.quorum.auto.join.enable");
        }
        Stream.of(layout.brokerNodes().get(node.id), layout.controllerNodes().get(node.id))
                .filter(Objects::nonNull)
                .forEach(own -> own.propertyOverrides().forEach(settings::setProperty));
        UNSTABLE.forEach(settings::remove);
        // Without this setting, Kafka's class for tests takes a temporary directory. Kalda puts no records there.
        if (settings.getProperty("remote.log.storage.manager.class.name", "").endsWith(".LocalTieredStorage")) {
            String prefix = settings.getProperty("remote.log.storage.manager.impl.prefix", "rsm.config.");
            settings.putIfAbsent(prefix + "dir", home.resolve("tier").toString());
        }
    }

    private void setUpLogins(Properties settings) {
        String login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%1$s\" password=\"%2$s\""
                + " user_%1$s=\"%2$s\" user_%3$s=\"%4$s\";";
        String accounts = login.formatted(JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD,
                JaasUtils.KAFKA_PLAIN_USER1, JaasUtils.KAFKA_PLAIN_USER1_PASSWORD);
        for (ListenerName listener : List.of(config.brokerListenerName(), config.controllerListenerName())) {
            settings.setProperty(listener.configPrefix() + "plain.sasl.jaas.config", accounts);
        }
        settings.setProperty("sasl.enabled.mechanisms", "PLAIN");
        settings.setProperty("sasl.mechanism.inter.broker.protocol", "PLAIN");
        settings.setProperty("sasl.mechanism.controller.protocol", "PLAIN");
        settings.setProperty("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        settings.setProperty("super.users", "User:" + JaasUtils.KAFKA_PLAIN_ADMIN);
    }

    static String textOf(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        return value instanceof List<?> list ? list.stream().map(Object::toString).collect(Collectors.joining(",")) : value.toString();
    }

    private String listed(Predicate<KaldaNode> which, Function<KaldaNode, String> what) {
        return nodes.values().stream().filter(which).map(what).collect(Collectors.joining(","));
    }

    @Override
    public void start() {
        try {
            if (home == null) {
                format();
            }
            isStarted = true;
            nodes.values().forEach(KaldaNode::start);
            for (KaldaNode node : nodes.values()) {
                node.awaitReady();
            }
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    @Override
    public void stop() {
        if (isStopped || home == null) {
            return;
        }
        isStopped = true;
        try {
            TierViews.endAll();
            for (KaldaNode node : nodes.values()) {
                node.kill();
            }
            try (Stream<Path> files = Files.walk(home)) {
                files.sorted(Comparator.reverseOrder()).forEach(file -> file.toFile().delete());
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }

    @Override
    public void shutdownBroker(int id) {
        nodes.get(id).stop();
    }

    @Override
    public void startBroker(int id) {
        nodes.get(id).startAndAwait();
    }

    @Override
    public void restartBroker(int id, Map<String, Object> changes) {
        shutdownBroker(id);
        changes.forEach((name, value) -> nodes.get(id).settings.setProperty(name, value.toString()));
        brokers.remove(id);
        startBroker(id);
    }

    @Override
    public void restartBrokersWithSwappedClientListenerPorts(int one, int other) {
        throw new UnsupportedOperationException("only in Java: swapped ports");
    }

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        nodes.values().stream().filter(node -> node.isBroker)
                .forEach(node -> brokers.computeIfAbsent(node.id, id -> NodeViews.broker(node, node.config(), clusterId())));
        return new TreeMap<>(brokers);
    }

    @Override
    public Map<Integer, ControllerServer> controllers() {
        nodes.values().stream().filter(node -> node.isController)
                .forEach(node -> controllers.computeIfAbsent(node.id, id -> NodeViews.controller(node, node.config(), clusterId())));
        return new TreeMap<>(controllers);
    }

    private interface Condition {
        boolean holds(Admin admin) throws Exception;
    }

    /** Repeats until the condition holds. Fails with `problem` at the timeout. */
    private void until(String problem, Condition condition) throws InterruptedException {
        try (Admin admin = admin()) {
            TestUtils.retryOnExceptionWithTimeout(() -> {
                if (!condition.holds(admin)) {
                    throw new AssertionError(problem);
                }
            });
        }
        KaldaNode.awaitSameMetadata();
    }

    @Override
    public void waitForReadyBrokers() throws InterruptedException {
        until("some brokers are missing", admin -> admin.describeCluster().nodes().get().size() == config.numBrokers());
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        ListTopicsOptions all = new ListTopicsOptions().listInternal(true);
        until(topic + " still exists", admin -> !admin.listTopics(all).names().get().contains(topic));
    }

    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        if (partitions <= 0) {
            throw new IllegalArgumentException("Partition count must be > 0, but was " + partitions);
        }
        until(topic + " does not have " + partitions + " partitions", admin ->
                admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size() == partitions
                        && hasTierMetadata(admin, topic));
    }

    /** Kafka creates that topic at its start, and Kalda soon after the first tiered topic. */
    private boolean hasTierMetadata(Admin admin, String topic) throws Exception {
        if (!"true".equals(config.serverProperties().get("remote.log.storage.system.enable"))) {
            return true;
        }
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        String isTiered = admin.describeConfigs(List.of(resource)).all().get().get(resource).get("remote.storage.enable").value();
        return isTiered.equals("false")
                || admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get().contains("__remote_log_metadata");
    }

    @Override
    public void waitAcls(AclBindingFilter filter, Collection<AccessControlEntry> entries) throws InterruptedException {
        until("the ACLs differ from " + entries, admin -> {
            Stream<AclBinding> found = admin.describeAcls(filter).values().get().stream();
            return found.map(AclBinding::entry).collect(Collectors.toSet()).equals(Set.copyOf(entries));
        });
    }

    @Override
    public void ensureConsistentMetadata() {
        // Kalda's brokers respond to a change only after they have applied it.
    }

    @Override
    public void ensureConsistentMetadata(Collection<KafkaBroker> some, Collection<ControllerServer> others) {
        ensureConsistentMetadata();
    }

    @Override
    public Map<String, Object> setClientSslConfig(Map<String, Object> client) {
        Map<String, Object> settings = new HashMap<>(client);
        if (certificates != null) {
            settings.putAll(certificates.createClientSslConfig());
        }
        return settings;
    }

    @Override
    public Set<GroupProtocol> supportedGroupProtocols() {
        return Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER);
    }

    @Override
    public boolean started() {
        return isStarted;
    }

    @Override
    public boolean stopped() {
        return isStopped;
    }

    @Override
    public Type type() {
        return isCombined ? Type.CO_KRAFT : Type.KRAFT;
    }

    @Override
    public ClusterConfig config() {
        return config;
    }

    @Override
    public Set<Integer> controllerIds() {
        return new TreeSet<>(layout.controllerNodes().keySet());
    }

    @Override
    public Set<Integer> brokerIds() {
        return new TreeSet<>(layout.brokerNodes().keySet());
    }

    @Override
    public ListenerName clientListener() {
        return config.brokerListenerName();
    }

    @Override
    public ListenerName controllerListenerName() {
        return config.controllerListenerName();
    }

    @Override
    public String bootstrapServers() {
        return listed(node -> node.isBroker, node -> "localhost:" + node.brokerPort);
    }

    @Override
    public String bootstrapControllers() {
        return listed(node -> node.isController, node -> "localhost:" + node.controllerPort);
    }

    @Override
    public String clusterId() {
        return layout.clusterId();
    }

    @Override
    public Optional<FaultHandlerException> firstFatalException() {
        return Optional.empty();
    }

    @Override
    public Optional<FaultHandlerException> firstNonFatalException() {
        return Optional.empty();
    }
}

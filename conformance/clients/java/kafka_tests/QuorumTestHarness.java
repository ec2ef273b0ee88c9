package kafka.server;

import java.util.Properties;
import java.util.stream.Stream;
import javax.security.auth.login.Configuration;
import kafka.utils.Logging;
import kafka.utils.TestInfoUtils$;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.junit.KaldaQuorum;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.fault.MockFaultHandler;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.params.provider.Arguments;
import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/** Takes the place of Kafka's class of this name, from which many tests in Scala inherit. Has the methods that they use. */
public abstract class QuorumTestHarness implements Logging {
    private final MockFaultHandler faultHandler = new MockFaultHandler("quorumTestHarnessFaultHandler");
    private final QuorumTestHarnessFaultHandlerFactory faultHandlerFactory = new QuorumTestHarnessFaultHandlerFactory(faultHandler);
    private TestInfo testInfo;
    private QuorumImplementation implementation;
    private String logIdent;

    public static Stream<Arguments> getTestGroupProtocolParametersAll() {
        return QuorumTestHarness$.MODULE$.getTestGroupProtocolParametersAll();
    }

    public static Stream<Arguments> getTestGroupProtocolParametersClassicGroupProtocolOnly() {
        return QuorumTestHarness$.MODULE$.getTestGroupProtocolParametersClassicGroupProtocolOnly();
    }

    public static Stream<Arguments> getTestGroupProtocolParametersConsumerGroupProtocolOnly() {
        return QuorumTestHarness$.MODULE$.getTestGroupProtocolParametersConsumerGroupProtocolOnly();
    }

    @BeforeEach
    public void setUp(TestInfo info) {
        testInfo = info;
        implementation = newKRaftQuorum(info, new Properties());
    }

    @AfterEach
    public void tearDown() {
        if (implementation != null) {
            implementation.shutdown();
        }
        System.clearProperty("java.security.auth.login.config");
        Configuration.setConfiguration(null);
    }

    public KRaftQuorumImplementation newKRaftQuorum(TestInfo info, Properties more) {
        Properties settings = kraftControllerConfigs(info).head();
        settings.putAll(more);
        Formatter formatter = new Formatter();
        addFormatterSettings(formatter);
        return new KaldaQuorum(
                settings, controllerListenerSecurityProtocol(), extraControllerSecurityProtocols(), metadataVersion(), formatter, faultHandlerFactory);
    }

    public Seq<Properties> kraftControllerConfigs(TestInfo info) {
        return CollectionConverters.asScala(java.util.List.of(new Properties()));
    }

    public SecurityProtocol controllerListenerSecurityProtocol() {
        return SecurityProtocol.PLAINTEXT;
    }

    public Seq<SecurityProtocol> extraControllerSecurityProtocols() {
        return CollectionConverters.asScala(java.util.List.<SecurityProtocol>of());
    }

    public MetadataVersion metadataVersion() {
        return MetadataVersion.LATEST_PRODUCTION;
    }

    public void addFormatterSettings(Formatter formatter) {
    }

    public KafkaBroker createBroker(KafkaConfig config, Time time, boolean startup, Option<String> threadNamePrefix) {
        return implementation.createBroker(config, time, startup, threadNamePrefix);
    }

    public Time createBroker$default$2() {
        return Time.SYSTEM;
    }

    public boolean createBroker$default$3() {
        return true;
    }

    public Option<String> createBroker$default$4() {
        return Option.empty();
    }

    public void shutdownKRaftController() {
        implementation.shutdown();
    }

    public QuorumImplementation implementation() {
        return implementation;
    }

    public void implementation_$eq(QuorumImplementation changed) {
        implementation = changed;
    }

    public ControllerServer controllerServer() {
        return ((KRaftQuorumImplementation) implementation).controllerServer();
    }

    public Seq<ControllerServer> controllerServers() {
        return CollectionConverters.asScala(java.util.List.of(controllerServer()));
    }

    public Option<GroupProtocol> maybeGroupProtocolSpecified() {
        return TestInfoUtils$.MODULE$.maybeGroupProtocolSpecified(testInfo);
    }

    public GroupProtocol groupProtocolFromTestParameters() {
        return maybeGroupProtocolSpecified().get();
    }

    public MockFaultHandler faultHandler() {
        return faultHandler;
    }

    public QuorumTestHarnessFaultHandlerFactory faultHandlerFactory() {
        return faultHandlerFactory;
    }

    @Override
    public String logIdent() {
        return logIdent;
    }

    @Override
    public void logIdent_$eq(String changed) {
        logIdent = changed;
    }
}

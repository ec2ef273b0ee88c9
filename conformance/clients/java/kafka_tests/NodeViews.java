package org.apache.kafka.common.test.junit;

import static org.mockito.ArgumentMatchers.any;
import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.mock;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaApis;
import kafka.server.KafkaConfig;
import kafka.server.ReplicaManager;
import kafka.server.SharedServer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.storage.internals.log.LogManager;
import org.mockito.invocation.InvocationOnMock;
import scala.Option;

/**
 * Some tests read the settings, ports or metadata of a node from its Java objects. These objects return what is true
 * for a process of Kalda. Any other call fails with a text that the runner recognises.
 */
final class NodeViews {
    private static final int ATTEMPTS_MAX = 5;

    private NodeViews() {
    }

    static Object onlyInJava(InvocationOnMock call) {
        Class<?> returned = call.getMethod().getReturnType();
        if (returned == void.class || returned == String.class) {
            return null;
        }
        String owner = call.getMethod().getDeclaringClass().getSimpleName();
        throw new UnsupportedOperationException("only in Java: " + owner + "." + call.getMethod().getName());
    }

    static BrokerServer broker(KaldaNode node, KafkaConfig config, String clusterId) {
        BrokerServer broker = mock(BrokerServer.class, NodeViews::onlyInJava);
        SocketServer sockets = sockets(node);
        doReturn(config).when(broker).config();
        doReturn(clusterId).when(broker).clusterId();
        doReturn(sockets).when(broker).socketServer();
        doAnswer(call -> node.port(call.getArgument(0))).when(broker).boundPort(any());
        doAnswer(call -> node.isAlive() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING).when(broker).brokerState();
        doAnswer(call -> !node.isAlive()).when(broker).isShutdown();
        doAnswer(call -> stop(node)).when(broker).shutdown();
        doAnswer(call -> stop(node)).when(broker).shutdown(any());
        doAnswer(call -> {
            node.startAndAwait();
            return null;
        }).when(broker).startup();
        doAnswer(call -> metadataCache(node)).when(broker).metadataCache();
        MetadataLoader loader = mock(MetadataLoader.class, NodeViews::onlyInJava);
        doAnswer(call -> node.metadataEnd() - 1).when(loader).lastAppliedOffset();
        SharedServer shared = mock(SharedServer.class, NodeViews::onlyInJava);
        doReturn(loader).when(shared).loader();
        doReturn(shared).when(broker).sharedServer();
        GroupCoordinator groups = mock(GroupCoordinator.class, NodeViews::onlyInJava);
        Properties offsets = new Properties();
        offsets.setProperty("cleanup.policy", "compact");
        doReturn(offsets).when(groups).groupMetadataTopicConfigs();
        doReturn(groups).when(broker).groupCoordinator();
        Option<?> tier = TierViews.manager(node);
        doReturn(tier).when(broker).remoteLogManagerOpt();
        if (node.hasOwnListener()) {
            addState(node, broker);
        } else if (tier.isDefined()) {
            LogManager logs = ReplicaViews.logs(node);
            doReturn(logs).when(broker).logManager();
        }
        return broker;
    }

    private static Object stop(KaldaNode node) {
        node.stop();
        return null;
    }

    private static void addState(KaldaNode node, BrokerServer broker) {
        ReplicaManager replicas = ReplicaViews.replicas(node);
        doReturn(replicas).when(broker).replicaManager();
        LogManager logs = replicas.logManager();
        doReturn(logs).when(broker).logManager();
        Option<Plugin<Authorizer>> authorizer = SecurityViews.authorizer(node);
        doReturn(authorizer).when(broker).authorizerPlugin();
        CredentialProvider accounts = SecurityViews.accounts(node);
        doReturn(accounts).when(broker).credentialProvider();
        DelegationTokenCache tokens = SecurityViews.tokens(node);
        doReturn(tokens).when(broker).tokenCache();
        KafkaApis handlers = mock(KafkaApis.class, NodeViews::onlyInJava);
        doAnswer(call -> metadataCache(node)).when(handlers).metadataCache();
        doReturn(authorizer).when(handlers).authorizerPlugin();
        doReturn(handlers).when(broker).dataPlaneRequestProcessor();
    }

    private static KRaftMetadataCache metadataCache(KaldaNode node) {
        KRaftMetadataCache cache = new KRaftMetadataCache(node.id, () -> KRaftVersion.LATEST_PRODUCTION);
        cache.setImage(metadata(node));
        return cache;
    }

    static ControllerServer controller(KaldaNode node, KafkaConfig config, String clusterId) {
        ControllerServer server = mock(ControllerServer.class, NodeViews::onlyInJava);
        SocketServer sockets = sockets(node);
        doReturn(config).when(server).config();
        doReturn(clusterId).when(server).clusterId();
        doReturn(sockets).when(server).socketServer();
        Controller controller = mock(Controller.class, NodeViews::onlyInJava);
        doReturn(true).when(controller).isActive();
        doAnswer(call -> CompletableFuture.completedFuture(metadata(node).topics().topicNameToIdView()))
                .when(controller).findAllTopicIds(any());
        doAnswer(call -> {
            Map<String, Uuid> ids = metadata(node).topics().topicNameToIdView();
            Map<String, ResultOrError<Uuid>> found = new HashMap<>();
            call.<Collection<String>>getArgument(1).forEach(name -> found.put(name, new ResultOrError<>(ids.get(name))));
            return CompletableFuture.completedFuture(found);
        }).when(controller).findTopicIds(any(), any());
        doReturn(controller).when(server).controller();
        if (node.hasOwnListener()) {
            Option<Plugin<Authorizer>> authorizer = SecurityViews.authorizer(node);
            doReturn(authorizer).when(server).authorizerPlugin();
        }
        RaftLog log = mock(RaftLog.class, NodeViews::onlyInJava);
        doAnswer(call -> new LogOffsetMetadata(node.metadataEnd())).when(log).endOffset();
        KafkaRaftManager<?> quorum = mock(KafkaRaftManager.class, NodeViews::onlyInJava);
        doReturn(log).when(quorum).raftLog();
        doReturn(quorum).when(server).raftManager();
        return server;
    }

    private static SocketServer sockets(KaldaNode node) {
        SocketServer sockets = mock(SocketServer.class, NodeViews::onlyInJava);
        doAnswer(call -> node.port(call.getArgument(0))).when(sockets).boundPort(any());
        return sockets;
    }

    /** Reads the newest snapshot and the log after it. A node can delete a file meanwhile. */
    static MetadataImage metadata(KaldaNode node) {
        Path directory = node.metadataDirectory().resolve("__cluster_metadata-0");
        for (int attempt = 1;; attempt++) {
            try {
                return replay(directory);
            } catch (IOException | RuntimeException error) {
                if (attempt == ATTEMPTS_MAX) {
                    throw new IllegalStateException(error);
                }
            }
        }
    }

    private static MetadataImage replay(Path directory) throws IOException {
        List<Path> files;
        try (Stream<Path> listed = Files.list(directory)) {
            files = listed.sorted().toList();
        }
        List<Path> snapshots = files.stream().filter(file -> file.toString().endsWith(".checkpoint")).toList();
        List<Path> read = new ArrayList<>(snapshots.subList(Math.max(0, snapshots.size() - 1), snapshots.size()));
        long end = read.isEmpty() ? 0 : Long.parseLong(read.get(0).getFileName().toString().split("-")[0]);
        files.stream().filter(file -> file.toString().endsWith(".log")).forEach(read::add);
        MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        int epoch = 0;
        for (Path file : read) {
            boolean isSnapshot = file.toString().endsWith(".checkpoint");
            try (FileRecords records = FileRecords.open(file.toFile(), false)) {
                for (RecordBatch batch : records.batches()) {
                    if (!isSnapshot && batch.lastOffset() < end) {
                        continue;
                    }
                    for (Record record : batch.isControlBatch() ? List.<Record>of() : batch) {
                        ByteBufferAccessor value = new ByteBufferAccessor(record.value());
                        delta.replay(MetadataRecordSerde.INSTANCE.read(value, record.valueSize()).message());
                    }
                    end = isSnapshot ? end : batch.lastOffset() + 1;
                    epoch = batch.partitionLeaderEpoch();
                }
            }
        }
        return delta.apply(new MetadataProvenance(end - 1, epoch, System.currentTimeMillis(), true));
    }
}

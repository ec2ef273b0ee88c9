package org.apache.kafka.common.test.junit;

import static org.mockito.ArgumentMatchers.any;
import static org.mockito.ArgumentMatchers.anyBoolean;
import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.mock;

import java.io.File;
import java.io.IOException;
import java.net.Socket;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import kafka.cluster.Partition;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData.ListOffsetsPartitionResponse;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.PartitionRegistration;
import org.apache.kafka.server.IntegrationTestUtils;
import org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache;
import org.apache.kafka.storage.internals.log.EpochEntry;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** The replicas of a node, as the objects inside of a Java node. The state comes from the metadata, the files and ListOffsets. */
final class ReplicaViews {
    private ReplicaViews() {
    }

    static ReplicaManager replicas(KaldaNode node) {
        ReplicaManager replicas = mock(ReplicaManager.class, NodeViews::onlyInJava);
        LogManager logs = logs(node);
        doReturn(logs).when(replicas).logManager();
        doAnswer(call -> OptionConverters.toScala(partition(node, call.getArgument(0)))).when(replicas).onlinePartition(any());
        doAnswer(call -> OptionConverters.toScala(log(node, call.getArgument(0)))).when(replicas).localLog(any());
        doAnswer(call -> OptionConverters.toScala(log(node, call.getArgument(0)))).when(replicas).getLog(any());
        doAnswer(call -> log(node, call.getArgument(0)).orElseThrow()).when(replicas).localLogOrException(any());
        return replicas;
    }

    static LogManager logs(KaldaNode node) {
        LogManager logs = mock(LogManager.class, NodeViews::onlyInJava);
        doAnswer(call -> log(node, call.getArgument(0))).when(logs).getLog(any());
        doAnswer(call -> call.<Boolean>getArgument(1) ? Optional.empty() : log(node, call.getArgument(0)))
                .when(logs).getLog(any(), anyBoolean());
        return logs;
    }

    private static Optional<Partition> partition(KaldaNode node, TopicPartition which) {
        TopicImage topic = NodeViews.metadata(node).topics().getTopic(which.topic());
        PartitionRegistration registered = topic == null ? null : topic.partitions().get(which.partition());
        if (registered == null || !node.isAlive() || Arrays.stream(registered.replicas).noneMatch(id -> id == node.id)) {
            return Optional.empty();
        }
        Partition partition = mock(Partition.class, NodeViews::onlyInJava);
        doReturn(registered.leaderEpoch).when(partition).getLeaderEpoch();
        doReturn(Option.apply(registered.leader)).when(partition).leaderReplicaIdOpt();
        List<Object> inSync = Arrays.stream(registered.isr).<Object>mapToObj(id -> id).toList();
        doReturn(CollectionConverters.asScala(inSync).toSet()).when(partition).inSyncReplicaIds();
        Optional<UnifiedLog> log = registered.leader == node.id ? log(node, which) : Optional.empty();
        doReturn(OptionConverters.toScala(log)).when(partition).leaderLogIfLocal();
        return Optional.of(partition);
    }

    private static Optional<UnifiedLog> log(KaldaNode node, TopicPartition which) {
        return directory(node, which).map(found -> {
            UnifiedLog log = mock(UnifiedLog.class, NodeViews::onlyInJava);
            doAnswer(call -> directory(node, which).orElseThrow()).when(log).dir();
            doAnswer(call -> (int) segments(node, which).count()).when(log).numberOfSegments();
            doAnswer(call -> segments(node, which).mapToLong(File::length).sum()).when(log).size();
            doAnswer(call -> offset(node, which, ListOffsetsRequest.EARLIEST_TIMESTAMP)).when(log).logStartOffset();
            doAnswer(call -> offset(node, which, ListOffsetsRequest.LATEST_TIMESTAMP)).when(log).logEndOffset();
            LeaderEpochFileCache epochs = mock(LeaderEpochFileCache.class, NodeViews::onlyInJava);
            doAnswer(call -> Optional.of(listed(node, which, ListOffsetsRequest.EARLIEST_TIMESTAMP))
                    .map(first -> new EpochEntry(first.leaderEpoch(), first.offset()))).when(epochs).earliestEntry();
            doReturn(epochs).when(log).leaderEpochCache();
            return log;
        });
    }

    private static Optional<File> directory(KaldaNode node, TopicPartition which) {
        return node.logDirectories().map(directory -> new File(directory, which.toString())).filter(File::isDirectory).findFirst();
    }

    private static Stream<File> segments(KaldaNode node, TopicPartition which) {
        return Stream.of(directory(node, which).orElseThrow().listFiles((directory, name) -> name.endsWith(".log")));
    }

    private static long offset(KaldaNode node, TopicPartition which, long position) throws IOException {
        return listed(node, which, position).offset();
    }

    /** Followers respond to this replica id too. */
    private static ListOffsetsPartitionResponse listed(KaldaNode node, TopicPartition which, long position) throws IOException {
        ListOffsetsTopic topic = new ListOffsetsTopic().setName(which.topic()).setPartitions(
                List.of(new ListOffsetsPartition().setPartitionIndex(which.partition()).setTimestamp(position)));
        short version = ApiKeys.LIST_OFFSETS.latestVersion();
        ListOffsetsRequest request = ListOffsetsRequest.Builder.forReplica(version, ListOffsetsRequest.DEBUGGING_REPLICA_ID)
                .setTargetTimes(List.of(topic)).build(version);
        try (Socket socket = node.connect()) {
            ListOffsetsResponse response = IntegrationTestUtils.sendAndReceive(request, socket);
            return response.topics().get(0).partitions().get(0);
        }
    }
}

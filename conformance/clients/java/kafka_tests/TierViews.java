package org.apache.kafka.common.test.junit;

import static org.mockito.Mockito.doReturn;
import static org.mockito.Mockito.mock;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorage;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageEvent.EventType;
import org.apache.kafka.server.log.remote.storage.LocalTieredStorageListener;
import org.apache.kafka.server.log.remote.storage.RemoteLogManager;
import org.apache.kafka.server.log.remote.storage.RemoteLogMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadataUpdate;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentState;
import scala.Option;

/**
 * The tier of a node, as Kafka's LocalTieredStorage on the same directory. Its events are the copies and deletions that
 * the node has finished in __remote_log_metadata.
 */
final class TierViews {
    private static final Map<RemoteLogSegmentState, EventType> EVENTS = Map.of(
            RemoteLogSegmentState.COPY_SEGMENT_FINISHED, EventType.COPY_SEGMENT,
            RemoteLogSegmentState.DELETE_SEGMENT_FINISHED, EventType.DELETE_SEGMENT);
    private static final long POLL_MS = 50;
    private static final List<Thread> WATCHERS = new ArrayList<>();

    private final KaldaNode node;
    private final LocalTieredStorage storage = new LocalTieredStorage();
    private final Map<RemoteLogSegmentId, RemoteLogSegmentMetadata> segments = new HashMap<>();
    private final Set<List<Object>> reported = new HashSet<>();

    private TierViews(KaldaNode node) {
        this.node = node;
    }

    static Option<RemoteLogManager> manager(KaldaNode node) {
        String prefix = node.settings.getProperty("remote.log.storage.manager.impl.prefix", "rsm.config.");
        String directory = node.settings.getProperty(prefix + "dir");
        if (directory == null) {
            return Option.empty();
        }
        TierViews views = new TierViews(node);
        views.storage.configure(Map.of("dir", directory, "broker.id", node.id));
        Thread watcher = new Thread(views::watch);
        WATCHERS.add(watcher);
        watcher.start();
        RemoteLogManager manager = mock(RemoteLogManager.class, NodeViews::onlyInJava);
        doReturn(views.storage).when(manager).storageManager();
        return Option.apply(manager);
    }

    /** Kafka's tests fail if a thread outlives its cluster. */
    static void endAll() throws InterruptedException {
        for (Thread watcher : WATCHERS) {
            watcher.interrupt();
            watcher.join();
        }
        WATCHERS.clear();
    }

    private void watch() {
        try {
            Field field = LocalTieredStorage.class.getDeclaredField("storageListeners");
            field.setAccessible(true);
            while (true) {
                for (File file : metadataFiles().toList()) {
                    read(file, (LocalTieredStorageListener) field.get(storage));
                }
                Thread.sleep(POLL_MS);
            }
        } catch (InterruptedException ended) {
            // The cluster stops.
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    private Stream<File> metadataFiles() {
        return node.logDirectories().flatMap(TierViews::entries)
                .filter(directory -> directory.getName().startsWith("__remote_log_metadata-"))
                .flatMap(TierViews::entries).filter(file -> file.getName().endsWith(".log")).sorted();
    }

    private static Stream<File> entries(File directory) {
        return Stream.ofNullable(directory.listFiles()).flatMap(Stream::of);
    }

    private void read(File file, LocalTieredStorageListener listeners) {
        byte[] bytes;
        try {
            bytes = Files.readAllBytes(file.toPath());
        } catch (IOException erased) {
            return;
        }
        for (Record record : MemoryRecords.readableRecords(ByteBuffer.wrap(bytes)).records()) {
            RemoteLogMetadata metadata = new RemoteLogMetadataSerde().deserialize(Utils.toArray(record.value()));
            if (metadata instanceof RemoteLogSegmentMetadata segment) {
                segments.put(segment.remoteLogSegmentId(), segment);
            } else if (metadata instanceof RemoteLogSegmentMetadataUpdate update && update.brokerId() == node.id
                    && EVENTS.containsKey(update.state()) && reported.add(List.of(update.remoteLogSegmentId(), update.state()))) {
                RemoteLogSegmentId id = update.remoteLogSegmentId();
                listeners.onStorageEvent(LocalTieredStorageEvent.newBuilder(node.id, EVENTS.get(update.state()), reported.size(), id)
                        .withMetadata(segments.get(id)).build());
            }
        }
    }
}

// What a share coordinator knows is visible only in its own package.
package org.apache.kafka.coordinator.share;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.coordinator.common.runtime.CoordinatorMetadataImage;
import org.apache.kafka.coordinator.share.generated.ShareSnapshotKey;
import org.apache.kafka.coordinator.share.generated.ShareUpdateKey;
import org.apache.kafka.coordinator.share.metrics.ShareCoordinatorMetrics;
import org.apache.kafka.server.share.SharePartitionKey;
import org.apache.kafka.server.share.persister.PersisterStateBatch;
import org.apache.kafka.timeline.SnapshotRegistry;

/** The share partitions of a partition of `__share_group_state`. */
public final class Shares {
    private static final ShareCoordinatorMetrics METRICS = new ShareCoordinatorMetrics();
    private final ShareCoordinatorRecordSerde serde = new ShareCoordinatorRecordSerde();
    private final Map<String, SharePartitionKey> keys = new LinkedHashMap<>();
    private final ShareCoordinatorShard shard;

    public Shares(ShareCoordinatorConfig config, int partition) {
        shard = new ShareCoordinatorShard.Builder(config)
            .withLogContext(new LogContext())
            .withSnapshotRegistry(new SnapshotRegistry(new LogContext()))
            .withTime(Time.SYSTEM)
            .withCoordinatorMetrics(METRICS)
            .withTopicPartition(new TopicPartition("__share_group_state", partition))
            .build();
    }

    public void replay(Record record) {
        var read = serde.deserialize(record.key(), record.value());
        var key = read.key() instanceof ShareUpdateKey update
            ? SharePartitionKey.getInstance(update.groupId(), update.topicId(), update.partition())
            : of((ShareSnapshotKey) read.key());
        keys.put(key.asCoordinatorKey(), key);
        shard.replay(record.offset(), -1, (short) -1, read);
    }

    private static SharePartitionKey of(ShareSnapshotKey key) {
        return SharePartitionKey.getInstance(key.groupId(), key.topicId(), key.partition());
    }

    public List<String> loaded() {
        shard.onLoaded(CoordinatorMetadataImage.EMPTY);
        var lines = new ArrayList<String>();
        keys.forEach((name, key) -> {
            ShareGroupOffset it = shard.getShareStateMapValue(key);
            if (it != null) {
                lines.add(name + ": snapshot " + it.snapshotEpoch() + ", state " + it.stateEpoch() + ", leader " + it.leaderEpoch()
                    + " fences below " + shard.getLeaderMapValue(key) + "; starts at " + it.startOffset() + ", "
                    + it.deliveryCompleteCount() + " finished; created " + it.createTimestamp() + ", written "
                    + it.writeTimestamp() + "; " + batches(it.stateBatches()));
            }
        });
        return lines;
    }

    /** Neighbours in the same state are one batch. */
    private static List<String> batches(List<PersisterStateBatch> all) {
        var lines = new ArrayList<String>();
        for (int at = 0; at < all.size(); at++) {
            PersisterStateBatch batch = all.get(at);
            long last = batch.lastOffset();
            while (at + 1 < all.size() && all.get(at + 1).firstOffset() == last + 1
                && all.get(at + 1).deliveryState() == batch.deliveryState()
                && all.get(at + 1).deliveryCount() == batch.deliveryCount()) {
                last = all.get(++at).lastOffset();
            }
            lines.add("\"" + batch.firstOffset() + "-" + last + " " + batch.deliveryState() + " x" + batch.deliveryCount() + "\"");
        }
        return lines;
    }
}

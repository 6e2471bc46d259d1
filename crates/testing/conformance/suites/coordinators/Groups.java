import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.internal.ControlRecordType;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.requests.TransactionResult;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.coordinator.common.runtime.CoordinatorExecutor;
import org.apache.kafka.coordinator.common.runtime.CoordinatorMetadataImage;
import org.apache.kafka.coordinator.common.runtime.CoordinatorRecord;
import org.apache.kafka.coordinator.common.runtime.CoordinatorTimer;
import org.apache.kafka.coordinator.common.runtime.Deserializer;
import org.apache.kafka.coordinator.group.GroupConfigManager;
import org.apache.kafka.coordinator.group.GroupCoordinatorRecordSerde;
import org.apache.kafka.coordinator.group.GroupCoordinatorShard;
import org.apache.kafka.coordinator.group.metrics.GroupCoordinatorMetrics;
import org.apache.kafka.timeline.SnapshotRegistry;

/** The groups of a partition of `__consumer_offsets`. */
final class Groups implements Load.Coordinator {
    private static final GroupCoordinatorMetrics METRICS = new GroupCoordinatorMetrics();
    private final GroupCoordinatorRecordSerde serde = new GroupCoordinatorRecordSerde();
    private final GroupCoordinatorShard shard;

    Groups(int partition) {
        var groups = Load.CONFIG.groupCoordinatorConfig();
        var shares = Load.CONFIG.shareGroupConfig();
        var configs = new GroupConfigManager(groups, shares);
        shard = new GroupCoordinatorShard.Builder(groups, configs)
            .withAuthorizerPlugin(Optional.empty())
            .withLogContext(new LogContext())
            .withSnapshotRegistry(new SnapshotRegistry(new LogContext()))
            .withTime(Time.SYSTEM)
            .withTimer(new NoTimer())
            .withExecutor(new NoExecutor())
            .withCoordinatorMetrics(METRICS)
            .withTopicPartition(new TopicPartition("__consumer_offsets", partition))
            .build();
    }

    @Override
    public void replay(RecordBatch batch, Record record) {
        if (batch.isControlBatch()) {
            boolean commits = ControlRecordType.parse(record.key()) == ControlRecordType.COMMIT;
            shard.replayEndTransactionMarker(batch.producerId(), batch.producerEpoch(),
                commits ? TransactionResult.COMMIT : TransactionResult.ABORT);
            return;
        }
        CoordinatorRecord read;
        try {
            read = serde.deserialize(record.key(), record.value());
        } catch (Deserializer.UnknownRecordTypeException unknown) {
            return;
        }
        try {
            shard.replay(record.offset(), batch.producerId(), batch.producerEpoch(), read);
        } catch (RuntimeException refusal) {
            throw new IllegalStateException(read.key() + ": " + refusal.getMessage(), refusal);
        }
    }

    @Override
    public List<String> loaded() {
        shard.onLoaded(CoordinatorMetadataImage.EMPTY);
        return null;
    }

    /** Nothing is due while a log is loaded. */
    static final class NoTimer implements CoordinatorTimer<CoordinatorRecord> {
        @Override
        public void schedule(String key, long delay, TimeUnit unit, boolean retry,
            TimeoutOperation<CoordinatorRecord> operation) { }

        @Override
        public void schedule(String key, long delay, TimeUnit unit, boolean retry, long retryBackoff,
            TimeoutOperation<CoordinatorRecord> operation) { }

        @Override
        public void scheduleIfAbsent(String key, long delay, TimeUnit unit, boolean retry,
            TimeoutOperation<CoordinatorRecord> operation) { }

        @Override
        public void cancel(String key) { }

        @Override
        public boolean isScheduled(String key) {
            return false;
        }
    }

    static final class NoExecutor implements CoordinatorExecutor<CoordinatorRecord> {
        @Override
        public <R> boolean schedule(String key, TaskRunnable<R> task, TaskOperation<CoordinatorRecord, R> operation) {
            return true;
        }

        @Override
        public boolean isScheduled(String key) {
            return false;
        }

        @Override
        public void cancel(String key) { }
    }
}

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.coordinator.transaction.TransactionLog;
import org.apache.kafka.coordinator.transaction.TransactionMetadata;
import org.apache.kafka.coordinator.transaction.TransactionState;

/** The transactions of a partition. Kafka's own `TransactionStateManager` needs a broker; the classes that it uses do not. */
final class Transactions implements Load.Coordinator {
    private final Map<String, TransactionMetadata> known = new TreeMap<>();

    @Override
    public void replay(RecordBatch batch, Record record) {
        if (!record.hasKey()) {
            throw new IllegalStateException("a record without a key");
        }
        var read = TransactionLog.read(record.key(), record.value());
        if (read instanceof TransactionLog.TxnRecord change) {
            known.put(change.transactionId(), change.metadata());
        } else if (read instanceof TransactionLog.TxnTombstone end) {
            known.remove(end.transactionId());
        } else {
            // Kafka skips these with a warning, and so forgets them.
            throw new IllegalStateException(read.toString());
        }
    }

    @Override
    public List<String> loaded() {
        var lines = new ArrayList<String>();
        known.values().forEach(transaction -> lines.add(line(transaction)));
        for (TransactionMetadata transaction : known.values()) {
            if (transaction.state() == TransactionState.ONGOING) {
                // Its time runs out.
                var protocol = transaction.clientTransactionVersion();
                transaction.completeTransitionTo(transaction.prepareAbortOrCommit(TransactionState.PREPARE_ABORT, protocol,
                    RecordBatch.NO_PRODUCER_ID, System.currentTimeMillis(), false));
            }
            if (transaction.state() == TransactionState.PREPARE_ABORT || transaction.state() == TransactionState.PREPARE_COMMIT) {
                // All markers are written.
                transaction.completeTransitionTo(transaction.prepareComplete(System.currentTimeMillis()));
            }
        }
        return lines;
    }

    private static String line(TransactionMetadata it) {
        var partitions = it.topicPartitions().stream()
            .sorted((a, b) -> a.topic().equals(b.topic()) ? a.partition() - b.partition() : a.topic().compareTo(b.topic()))
            .map(partition -> "\"" + partition + "\"").toList();
        return it.transactionalId() + " is " + it.state().stateName() + " of " + it.producerId() + "/" + it.producerEpoch()
            + ", before " + it.prevProducerId() + ", next " + it.prepareNoTransit().nextProducerId()
            + "; protocol " + it.clientTransactionVersion().featureLevel() + "; timeout " + it.txnTimeoutMs()
            + ", updated " + it.txnLastUpdateTimestamp() + ", started " + it.txnStartTimestamp() + "; " + partitions;
    }
}

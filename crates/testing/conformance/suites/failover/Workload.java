// The Java clients of `cargo xtask clusters failover`, with default timeouts. `../../src/clusters/failover/workload.rs`
// describes the streams and the output.

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Workload {
    static final String TOPIC = "java";
    static final int PARTITIONS = 6;
    static final int COORDINATORS = 4;
    static final int TRANSACTION_PARTITIONS = 3;
    static final long INTERVAL_MS = 250;

    static String bootstrap;
    static volatile boolean isRunning = true;
    // Survives the clients, so that new ones never repeat a number.
    static final ThreadLocal<Long> SEQUENCE = ThreadLocal.withInitial(() -> 0L);

    interface Stream {
        void run() throws ExecutionException, InterruptedException;
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        bootstrap = args[0];
        var threads = new ArrayList<Thread>();
        threads.add(start(Workload::consume));
        IntStream.range(0, PARTITIONS).forEach(partition -> threads.add(start(() -> produce(partition))));
        IntStream.range(0, COORDINATORS).forEach(index -> threads.add(start(() -> commit(index))));
        IntStream.range(0, COORDINATORS).forEach(index -> threads.add(start(() -> transact(index))));
        System.in.read();
        isRunning = false;
        for (var thread : threads) {
            thread.join();
        }
    }

    // Runs a stream, with new clients after each error.
    static Thread start(Stream stream) {
        var thread = new Thread(() -> {
            while (isRunning) {
                try {
                    stream.run();
                } catch (ExecutionException | InterruptedException | KafkaException error) {
                    System.out.println("error\t" + error);
                }
            }
        });
        thread.start();
        return thread;
    }

    static long next() throws InterruptedException {
        Thread.sleep(INTERVAL_MS);
        SEQUENCE.set(SEQUENCE.get() + 1);
        return SEQUENCE.get();
    }

    static void acknowledge(String kind, int index, Object sequence) {
        System.out.println("ack\t" + kind + "\t" + index + "\t" + sequence + "\t" + System.currentTimeMillis());
    }

    static Map<String, Object> configs(Map<String, Object> more) {
        var configs = new HashMap<>(more);
        configs.put("bootstrap.servers", bootstrap);
        return configs;
    }

    static KafkaProducer<String, String> producer(Map<String, Object> more) {
        return new KafkaProducer<>(configs(more), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Map<String, Object> more) {
        return new KafkaConsumer<>(configs(more), new StringDeserializer(), new StringDeserializer());
    }

    static void produce(int partition) throws ExecutionException, InterruptedException {
        try (var producer = producer(Map.of())) {
            while (isRunning) {
                long sequence = next();
                producer.send(new ProducerRecord<>(TOPIC, partition, "" + partition, "" + sequence)).get();
                acknowledge("produce", partition, sequence);
            }
        }
    }

    static void consume() {
        var epochs = new HashMap<Integer, Integer>();
        try (var consumer = consumer(Map.of())) {
            var partitions = IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(TOPIC, index));
            consumer.assign(partitions.toList());
            while (isRunning) {
                for (var record : consumer.poll(Duration.ofMillis(INTERVAL_MS))) {
                    acknowledge("consume", record.partition(), record.value());
                    int epoch = record.leaderEpoch().orElseThrow();
                    if (epochs.getOrDefault(record.partition(), epoch) != epoch) {
                        System.out.println("leader-change\t" + record.partition());
                    }
                    epochs.put(record.partition(), epoch);
                }
            }
        }
    }

    static void commit(int index) throws InterruptedException {
        var partition = new TopicPartition("idle", 0);
        try (var consumer = consumer(Map.of("group.id", TOPIC + "-" + index, "enable.auto.commit", false))) {
            // Without a position, poll() requests the committed offset, and committed() would reuse that response.
            consumer.subscribe(List.of(partition.topic()), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                    assigned.forEach(each -> consumer.seek(each, 0));
                    consumer.pause(assigned);
                }

                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}
            });
            while (isRunning) {
                long sequence = next();
                consumer.poll(Duration.ZERO);
                if (consumer.assignment().isEmpty()) {
                    continue;
                }
                consumer.commitSync(Map.of(partition, new OffsetAndMetadata(sequence)));
                acknowledge("commit", index, sequence);
                var committed = consumer.committed(Set.of(partition)).get(partition);
                if (committed == null || committed.offset() != sequence) {
                    System.out.println("wrong\tgroup " + index + " committed " + sequence + ", and read " + committed);
                }
            }
        }
    }

    static void transact(int index) throws InterruptedException {
        try (var producer = producer(Map.of("transactional.id", TOPIC + "-" + index))) {
            producer.initTransactions();
            while (isRunning) {
                long sequence = next();
                producer.beginTransaction();
                for (int partition = 0; partition < TRANSACTION_PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>(TOPIC + "-transactions", partition, "" + index, "" + sequence));
                }
                producer.commitTransaction();
                acknowledge("transaction", index, sequence);
            }
        }
    }
}

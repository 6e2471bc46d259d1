// A stage of Chain.java: it reads a topic as a member of a group and writes to the next one, in transactions.
//
// Arguments: the number of the stage, its letter, and the number of this member. One transaction in ten is aborted on purpose.
// After an error it continues where the group has committed, with new clients if the old ones no longer work.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class ChainStage {
    static final Random CHANCE = new Random();

    public static void main(String[] args) {
        String from = Chain.topic(Integer.parseInt(args[0]));
        String to = Chain.topic(Integer.parseInt(args[0]) + 1);
        while (true) {
            try (var producer = producer(from + "-" + args[2]); var consumer = consumer(from)) {
                producer.initTransactions();
                consumer.subscribe(List.of(from));
                while (true) {
                    var records = consumer.poll(Duration.ofMillis(200));
                    if (!records.isEmpty() && !copied(records, to, args[1], producer, consumer)) {
                        rewind(consumer);
                    }
                }
            } catch (KafkaException error) {
                System.out.println("note\tnew clients after " + error);
            }
        }
    }

    static KafkaProducer<String, String> producer(String transactionalId) {
        Map<String, Object> config = Map.of("bootstrap.servers", Chain.BOOTSTRAP, "transactional.id", transactionalId,
            "transaction.timeout.ms", 10_000, "delivery.timeout.ms", 10_000, "request.timeout.ms", 3_000, "linger.ms", 0,
            "reconnect.backoff.max.ms", 100);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String group) {
        Map<String, Object> config = Map.of("bootstrap.servers", Chain.BOOTSTRAP, "group.id", group, "group.protocol", "consumer",
            "enable.auto.commit", false, "isolation.level", "read_committed", "auto.offset.reset", "earliest",
            "request.timeout.ms", 5_000, "reconnect.backoff.max.ms", 100);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** Copies the records in a transaction; false if it was aborted. */
    static boolean copied(ConsumerRecords<String, String> records, String to, String letter,
            KafkaProducer<String, String> producer, KafkaConsumer<String, String> consumer) {
        boolean aborts = CHANCE.nextInt(10) == 0;
        producer.beginTransaction();
        try {
            Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
            for (var record : records) {
                if (record.value().endsWith("!")) {
                    System.out.println("wrong\t" + record + " was aborted");
                }
                String value = record.value() + letter + (aborts ? "!" : "");
                producer.send(new ProducerRecord<>(to, record.partition(), null, value));
                next.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
            if (!aborts) {
                commit(producer);
                return true;
            }
            producer.flush();
        } catch (KafkaException error) {
            System.out.println("note\taborts after " + error);
        }
        producer.abortTransaction();
        return false;
    }

    static void commit(KafkaProducer<String, String> producer) {
        while (true) {
            try {
                producer.commitTransaction();
                return;
            } catch (TimeoutException unknown) {
                // Nobody knows whether it is committed until the same call has succeeded.
                System.out.println("note\tcommits again after " + unknown);
            }
        }
    }

    /** Goes back to what the group has committed. */
    static void rewind(KafkaConsumer<String, String> consumer) {
        consumer.committed(consumer.assignment()).forEach((at, committed) ->
            consumer.seek(at, committed == null ? 0 : committed.offset()));
    }
}

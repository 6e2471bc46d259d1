// A producer that must not notice when its node is killed or its partitions move, and a reader that checks the result.
//
// The producer sends numbers without pause, each to the partition that is its remainder by the number of partitions,
// and keeps the offset of each acknowledged number. When told to finish, it reads the topic: each acknowledged number
// must be at its offset, no number may occur twice, and numbers must increase within a partition.
//
// With MEMBERS, so many consumers read the topic as a group at the same time, and commit what they have read. A group may
// read records again after a member was lost, but must not skip any.
//
// CONFIG has configs of the topic: `name=value,name=value`. CLIENT_FILE is a file with configs of the clients, such as
// their login. With AWAIT_LEADERS, the producer starts once every partition has a leader.
//
// Orders on standard input: `pause` prints the longest time without an acknowledgement since the last such order, and the
// longest time in which the group read nothing. Anything else ends the run.

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

public final class OnceInOrder {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final String TOPIC = "numbers";
    static final int PARTITIONS = 3;
    /** The maximum number of pending records: enough for five full requests to each partition. */
    static final int OUTSTANDING = 3_000;
    static final short REPLICAS = (short) number("REPLICAS", 1);
    /** How many consumers read as a group. */
    static final int MEMBERS = number("MEMBERS", 0);
    /** How many records are sent in a hundredth of a second; 0 means as many as possible. */
    static final int RATE = number("RATE", 0);

    /** In the place of a number's offset until its callback runs. The client itself uses -1 for an unknown offset. */
    static final long UNANSWERED = -2;

    static final Pauses PRODUCED = new Pauses();
    static final Pauses CONSUMED = new Pauses();
    /** By partition, the offset after the last record that the group has read. */
    static final Map<Integer, Long> READ = new ConcurrentHashMap<>();
    static final AtomicReference<String> SKIPPED = new AtomicReference<>();
    static final AtomicBoolean ENDED = new AtomicBoolean();

    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(config(Map.of()))) {
            Map<String, String> configs = new HashMap<>();
            for (String config : System.getenv().getOrDefault("CONFIG", "").split(",")) {
                if (!config.isEmpty()) {
                    configs.put(config.split("=")[0], config.split("=")[1]);
                }
            }
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, REPLICAS).configs(configs))).all().get();
        }
        if (System.getenv("AWAIT_LEADERS") != null) {
            awaitLeaders();
        }
        List<Thread> members = new ArrayList<>();
        for (int i = 0; i < MEMBERS; i++) {
            members.add(new Thread(OnceInOrder::readInGroup));
            // If the producer fails, nobody waits for the group.
            members.get(i).setDaemon(true);
            members.get(i).start();
        }
        // Offsets by partition. A number's index is its quotient.
        List<List<Long>> offsets = new ArrayList<>();
        for (int i = 0; i < PARTITIONS; i++) {
            // One thread appends while another sets values. In a plain list, a value could be lost as it grows.
            offsets.add(Collections.synchronizedList(new ArrayList<>()));
        }
        String failure = send(offsets);
        String wrong = failure == null ? check(offsets) : failure;
        String ofGroup = MEMBERS == 0 ? null : checkGroup(offsets);
        ENDED.set(true);
        for (Thread member : members) {
            member.join();
        }
        System.out.println("verdict\t" + (ofGroup == null || wrong.startsWith("fail") ? wrong : ofGroup));
    }

    /**
     * An Apache Kafka broker that is still creating a partition rejects the first batch and may then accept the second,
     * after which the first can never be written (KAFKA-15591).
     */
    static void awaitLeaders() {
        var partitions = IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(TOPIC, index)).toList();
        try (var consumer = new KafkaConsumer<>(config(Map.of()), new LongDeserializer(), new LongDeserializer())) {
            consumer.endOffsets(partitions, Duration.ofMinutes(2));
        }
    }

    /** The address of the nodes, the configs in CLIENT_FILE, and these. */
    static Map<String, Object> config(Map<String, Object> more) {
        var config = new Properties();
        String file = System.getenv("CLIENT_FILE");
        if (file != null) {
            try (var reader = Files.newBufferedReader(Path.of(file))) {
                config.load(reader);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
        Map<String, Object> all = new HashMap<>(more);
        config.forEach((name, value) -> all.put((String) name, value));
        all.put("bootstrap.servers", BOOTSTRAP);
        return all;
    }

    static int number(String name, int otherwise) {
        String value = System.getenv(name);
        return value == null ? otherwise : Integer.parseInt(value);
    }

    /** The longest time between two events. */
    static final class Pauses {
        private long last = System.nanoTime();
        private long longest;

        synchronized void event() {
            long now = System.nanoTime();
            longest = Math.max(longest, now - last);
            last = now;
        }

        /** In milliseconds, since the last call; the time since the last event counts too. */
        synchronized long take() {
            long found = Math.max(longest, System.nanoTime() - last);
            longest = 0;
            return found / 1_000_000;
        }
    }

    static void readInGroup() {
        Map<String, Object> config = config(Map.of("group.id", "readers", "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "request.timeout.ms", 5_000, "default.api.timeout.ms", 5_000,
            "session.timeout.ms", 10_000, "reconnect.backoff.max.ms", 100));
        try (var consumer = new KafkaConsumer<>(config, new LongDeserializer(), new LongDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            while (!ENDED.get()) {
                var records = consumer.poll(Duration.ofMillis(100));
                for (var record : records) {
                    // Another member may have read this partition before, and it may have read more than it committed.
                    long next = READ.getOrDefault(record.partition(), 0L);
                    if (record.offset() > next) {
                        SKIPPED.compareAndSet(null, "the group read offset " + record.offset() + " of partition "
                            + record.partition() + " after " + next);
                    }
                    READ.merge(record.partition(), record.offset() + 1, Math::max);
                }
                if (!records.isEmpty()) {
                    CONSUMED.event();
                    try {
                        consumer.commitSync();
                    } catch (org.apache.kafka.common.KafkaException lost) {
                        // The group reads these records again.
                    }
                }
            }
        }
    }

    /** What is wrong with the records that the group has read, or null. */
    static String checkGroup(List<List<Long>> offsets) throws Exception {
        long deadline = System.nanoTime() + 60_000_000_000L;
        for (int partition = 0; partition < PARTITIONS; partition++) {
            long end = offsets.get(partition).stream().mapToLong(Long::longValue).max().orElse(-1) + 1;
            while (READ.getOrDefault(partition, 0L) < end) {
                if (System.nanoTime() > deadline) {
                    return "fail\tthe group has read partition " + partition + " up to " + READ.get(partition) + " of " + end;
                }
                Thread.sleep(10);
            }
        }
        return SKIPPED.get() == null ? null : "fail\t" + SKIPPED.get();
    }

    /** Sends until told to finish; returns the first error, or null. */
    static String send(List<List<Long>> offsets) throws Exception {
        // A send may take as long as the whole run: the node must come back, and the producer must not give up.
        Map<String, Object> config = config(Map.of("acks", "all", "enable.idempotence", true,
            "max.in.flight.requests.per.connection", 5, "batch.size", 4096, "linger.ms", 1, "delivery.timeout.ms",
            3_600_000, "max.block.ms", 3_600_000, "request.timeout.ms", number("REQUEST_TIMEOUT_MS", 30_000),
            "reconnect.backoff.max.ms", 100));
        var room = new Semaphore(OUTSTANDING);
        var acknowledged = new AtomicLong();
        var failures = new AtomicInteger();
        var firstFailure = new AtomicReference<Exception>();
        var orders = new BufferedReader(new InputStreamReader(System.in));
        try (var producer = new KafkaProducer<>(config, new LongSerializer(), new LongSerializer())) {
            for (long number = 0; !orders.ready() || obeyed(orders.readLine()); number++) {
                int partition = (int) (number % PARTITIONS);
                int place = (int) (number / PARTITIONS);
                List<Long> kept = offsets.get(partition);
                kept.add(UNANSWERED);
                room.acquire();
                producer.send(new ProducerRecord<>(TOPIC, partition, number, number), (metadata, error) -> {
                    room.release();
                    if (error != null) {
                        failures.incrementAndGet();
                        firstFailure.compareAndSet(null, error);
                        return;
                    }
                    PRODUCED.event();
                    kept.set(place, metadata.offset());
                    if (!metadata.hasOffset()) {
                        System.out.println("unknown offset\t" + metadata + " " + place + " at " + java.time.Instant.now());
                    }
                    long count = acknowledged.incrementAndGet();
                    if (count % 500 == 0) {
                        System.out.println("acknowledged\t" + count);
                    }
                });
                if (RATE > 0 && number % RATE == RATE - 1) {
                    Thread.sleep(10);
                }
            }
        }
        return failures.get() == 0 ? null : "fail\t" + failures + " sends failed, the first: " + firstFailure;
    }

    /** Carries out an order; false if it ends the run. */
    static boolean obeyed(String order) {
        if (!order.equals("pause")) {
            return false;
        }
        System.out.println("pause\t" + PRODUCED.take() + "\t" + CONSUMED.take());
        return true;
    }

    static String check(List<List<Long>> offsets) {
        long records = 0;
        for (int partition = 0; partition < PARTITIONS; partition++) {
            var at = new TopicPartition(TOPIC, partition);
            List<Long> sent = offsets.get(partition);
            List<Long> log = read(at);
            records += log.size();
            for (int offset = 1; offset < log.size(); offset++) {
                if (log.get(offset) <= log.get(offset - 1)) {
                    return "fail\t" + at + ": " + log.get(offset) + " at offset " + offset + " follows "
                        + log.get(offset - 1) + ", twice or out of order";
                }
            }
            for (int place = 0; place < sent.size(); place++) {
                long number = (long) place * PARTITIONS + partition;
                long offset = sent.get(place);
                if (offset < 0) {
                    return "fail\t" + at + ": " + number + (offset == UNANSWERED ? " was neither acknowledged nor refused"
                        : " was acknowledged without an offset") + "; it lies at " + log.indexOf(number);
                }
                if (offset >= log.size() || log.get((int) offset) != number) {
                    return "fail\t" + at + ": " + number + " was acknowledged at offset " + offset + ", where "
                        + (offset < log.size() ? "" + log.get((int) offset) : "nothing") + " lies";
                }
            }
        }
        return "ok\t" + records + " records, all there, once, in order";
    }

    /** The numbers of a partition in order of their offsets, which must have no gap. */
    static List<Long> read(TopicPartition at) {
        Map<String, Object> config = config(Map.of("enable.auto.commit", false));
        List<Long> log = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(config, new LongDeserializer(), new LongDeserializer())) {
            consumer.assign(List.of(at));
            consumer.seekToBeginning(List.of(at));
            long end = consumer.endOffsets(List.of(at)).get(at);
            while (consumer.position(at) < end) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (record.offset() != log.size()) {
                        throw new AssertionError(at + ": offset " + record.offset() + " after " + log.size());
                    }
                    log.add(record.value());
                }
            }
        }
        return log;
    }
}

// The judge of a chain of applications that read, transform and write exactly once, whatever happens to them and to the nodes.
//
// It writes numbers to the topic of the first stage, a few in each second, and reads those that have passed all stages. Each
// stage copies every record to the next topic, into the same partition, with its own letter behind the value. So in the end
// each topic must have the same numbers as the one before it, once and in order, and never a record of an aborted
// transaction, which ends in `!`.
//
// All the time it also asks for the end of each partition and for what each group has committed. Neither may go back.
//
// Arguments: the letters of the stages. Topics are called `chain-0`, `chain-1` and so on; the group that reads a topic has its
// name, and its producers' transactional ids begin with it.
//
// Orders on standard input: `places STAGE` prints the nodes that coordinate the transactions and the group of a stage, and the
// one that leads the first partition of its output. `pause` prints the longest time in which nothing came out of the chain.
// Anything else ends the run.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Chain {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final int PARTITIONS = 3;
    /** Milliseconds between two numbers. */
    static final int GAP_MS = 50;
    /** How long nothing may come out in the end, while the stages finish. */
    static final long WAIT_TIMEOUT_NS = 120_000_000_000L;

    static final AtomicReference<String> WRONG = new AtomicReference<>();
    static final AtomicLong SENT = new AtomicLong();
    static final AtomicLong PASSED = new AtomicLong();
    static final OnceInOrder.Pauses PAUSES = new OnceInOrder.Pauses();

    public static void main(String[] letters) throws Exception {
        int stages = letters.length;
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", BOOTSTRAP, "request.timeout.ms", 5_000))) {
            List<NewTopic> topics = new ArrayList<>();
            for (int stage = 0; stage <= stages; stage++) {
                topics.add(new NewTopic(topic(stage), PARTITIONS, (short) 3));
            }
            admin.createTopics(topics).all().get();
            System.out.println("ready\t" + stages + " stages may begin");
            daemon(() -> watchOffsets(admin, stages));
            daemon(() -> readEnd(stages, String.join("", letters)));
            send(admin);
            long last = -1;
            for (long since = System.nanoTime(); PASSED.get() < SENT.get() && WRONG.get() == null; Thread.sleep(50)) {
                if (PASSED.get() != last) {
                    last = PASSED.get();
                    since = System.nanoTime();
                } else if (System.nanoTime() - since > WAIT_TIMEOUT_NS) {
                    fail("only " + last + " of " + SENT + " records came out of the chain");
                }
            }
            for (int stage = 0; stage <= stages && WRONG.get() == null; stage++) {
                compare(stage, String.join("", List.of(letters).subList(0, stage)));
            }
        }
        System.out.println("verdict\t" + (WRONG.get() == null
            ? "ok\t" + SENT + " records passed " + stages + " stages, each once and in order" : "fail\t" + WRONG));
        System.exit(0);
    }

    static String topic(int stage) {
        return "chain-" + stage;
    }

    static void fail(String what) {
        if (WRONG.compareAndSet(null, what)) {
            System.out.println("wrong\t" + what);
        }
    }

    interface Work {
        void run() throws Exception;
    }

    static void daemon(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                fail("the judge ended with " + error);
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    /** Sends numbers until told to finish, and waits until all are acknowledged. */
    static void send(Admin admin) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", BOOTSTRAP, "acks", "all", "delivery.timeout.ms", 3_600_000,
            "max.block.ms", 3_600_000, "request.timeout.ms", 3_000, "reconnect.backoff.max.ms", 100);
        var orders = new BufferedReader(new InputStreamReader(System.in));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (long number = 0; !orders.ready() || obeyed(orders.readLine(), admin); number++) {
                producer.send(new ProducerRecord<>(topic(0), (int) (number % PARTITIONS), null, "" + number), (metadata, error) -> {
                    if (error != null) {
                        fail("a number was not written: " + error);
                    }
                });
                SENT.incrementAndGet();
                Thread.sleep(GAP_MS);
            }
        }
    }

    /** Carries out an order; false if it ends the run. */
    static boolean obeyed(String order, Admin admin) throws Exception {
        if (order.equals("pause")) {
            System.out.println("pause\t" + PAUSES.take());
            return true;
        }
        if (!order.startsWith("places ")) {
            return false;
        }
        String name = topic(Integer.parseInt(order.substring("places ".length())));
        String output = topic(Integer.parseInt(order.substring("places ".length())) + 1);
        for (int tries = 0; ; tries++) {
            try {
                int transactions = admin.describeTransactions(List.of(name + "-0")).description(name + "-0").get().coordinatorId();
                int group = admin.describeConsumerGroups(List.of(name)).all().get().get(name).coordinator().id();
                int leader = admin.describeTopics(List.of(output)).allTopicNames().get().get(output).partitions().get(0).leader().id();
                System.out.println("places\t" + transactions + "\t" + group + "\t" + leader);
                return true;
            } catch (java.util.concurrent.ExecutionException later) {
                if (tries == 100) {
                    throw later;
                }
                Thread.sleep(100);
            }
        }
    }

    /** Ends of partitions and commits of groups never go back. */
    static void watchOffsets(Admin admin, int stages) throws Exception {
        Map<String, Long> seen = new HashMap<>();
        while (WRONG.get() == null) {
            Thread.sleep(500);
            try {
                Map<TopicPartition, OffsetSpec> latest = new HashMap<>();
                for (int stage = 0; stage <= stages; stage++) {
                    for (int partition = 0; partition < PARTITIONS; partition++) {
                        latest.put(new TopicPartition(topic(stage), partition), OffsetSpec.latest());
                    }
                }
                admin.listOffsets(latest).all().get().forEach((at, end) -> grow(seen, "the end of " + at, end.offset()));
                for (int stage = 0; stage < stages; stage++) {
                    String group = topic(stage);
                    admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().forEach((at, committed) -> {
                        if (committed != null) {
                            grow(seen, "what the group " + group + " has committed for " + at, committed.offset());
                        }
                    });
                }
            } catch (java.util.concurrent.ExecutionException later) {
                // A node is away.
            }
        }
    }

    static void grow(Map<String, Long> seen, String what, long offset) {
        long before = seen.getOrDefault(what, -1L);
        if (offset < before) {
            fail(what + " went back from " + before + " to " + offset);
        }
        seen.put(what, offset);
    }

    static KafkaConsumer<String, String> reader(int stage) {
        Map<String, Object> config = Map.of("bootstrap.servers", BOOTSTRAP, "enable.auto.commit", false, "isolation.level",
            "read_committed", "request.timeout.ms", 5_000, "reconnect.backoff.max.ms", 100);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        List<TopicPartition> all = new ArrayList<>();
        for (int partition = 0; partition < PARTITIONS; partition++) {
            all.add(new TopicPartition(topic(stage), partition));
        }
        consumer.assign(all);
        consumer.seekToBeginning(all);
        return consumer;
    }

    /** Reads what comes out of the last stage while it comes. */
    static void readEnd(int stages, String letters) {
        long[] next = {0, 1, 2};
        try (var consumer = reader(stages)) {
            while (WRONG.get() == null) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    check(stages, letters, next, record.partition(), record.offset(), record.value());
                    PAUSES.event();
                    if (PASSED.incrementAndGet() % 20 == 0) {
                        System.out.println("passed\t" + PASSED);
                    }
                }
            }
        }
    }

    static void check(int stage, String letters, long[] next, int partition, long offset, String value) {
        String expected = next[partition] + letters;
        if (!value.equals(expected)) {
            fail("offset " + offset + " of " + topic(stage) + "-" + partition + " has " + value + " instead of " + expected);
        }
        next[partition] += PARTITIONS;
    }

    /** Reads a whole topic again. */
    static void compare(int stage, String letters) {
        long[] next = {0, 1, 2};
        long deadline = System.nanoTime() + WAIT_TIMEOUT_NS;
        try (var consumer = reader(stage)) {
            for (long count = 0; count < SENT.get() && WRONG.get() == null; ) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    check(stage, letters, next, record.partition(), record.offset(), record.value());
                    count++;
                }
                if (System.nanoTime() > deadline) {
                    fail(topic(stage) + " has only " + count + " of " + SENT + " records");
                }
            }
        }
    }
}

// A Kafka Streams application that counts words, and a program that checks the counts.
//
//     WordCount run GUARANTEE FOLDER    one instance; prints `tasks TAB N` whenever it has another number of active tasks
//     WordCount check GUARANTEE...      writes words until it gets a line on standard input; then it prints `verdict TAB ok|fail
//                                       TAB detail`
//
// Each word goes through a repartition topic and a store, and each new count into the topic `counts-GUARANTEE`. With
// `exactly_once_v2`, a reader of committed records must see 1, 2, 3 and so on for each word, whatever happened to the
// instances. With `at_least_once` some words may be counted twice, and none may be missing.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

public final class WordCount {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final String EXACTLY_ONCE = "exactly_once_v2";
    static final int PARTITIONS = 4;
    static final int WORDS = 20;
    static final long WAIT_TIMEOUT_MS = 120_000;

    public static void main(String[] args) throws Exception {
        if (args[0].equals("run")) {
            run(args[1], args[2]);
        } else {
            check(List.of(args).subList(1, args.length));
        }
        System.exit(0);
    }

    static void run(String guarantee, String folder) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words")
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .mapValues(count -> Long.toString(count))
            .to("counts-" + guarantee);
        var settings = new Properties();
        settings.put("application.id", "count-" + guarantee);
        settings.put("bootstrap.servers", BOOTSTRAP);
        settings.put("group.protocol", "streams");
        settings.put("processing.guarantee", guarantee);
        settings.put("state.dir", folder);
        settings.put("commit.interval.ms", "100");
        settings.put("statestore.cache.max.bytes", "0");
        settings.put("default.key.serde", Serdes.StringSerde.class.getName());
        settings.put("default.value.serde", Serdes.StringSerde.class.getName());
        settings.put("auto.offset.reset", "earliest");
        try (var streams = new KafkaStreams(builder.build(), settings)) {
            streams.start();
            int before = -1;
            while (streams.state() != KafkaStreams.State.ERROR) {
                int tasks = streams.metadataForLocalThreads().stream().mapToInt(thread -> thread.activeTasks().size()).sum();
                if (tasks != before) {
                    System.out.println("tasks\t" + tasks);
                    before = tasks;
                }
                Thread.sleep(50);
            }
            System.out.println("the application has failed");
        }
    }

    static void check(List<String> guarantees) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", BOOTSTRAP))) {
            var topics = new ArrayList<>(List.of(new NewTopic("words", PARTITIONS, (short) 1)));
            guarantees.forEach(guarantee -> topics.add(new NewTopic("counts-" + guarantee, PARTITIONS, (short) 1)));
            admin.createTopics(topics).all().get();
        }
        System.out.println("topics");
        long written = write();
        var found = new ArrayList<String>();
        for (String guarantee : guarantees) {
            String wrong = read(guarantee, written);
            if (wrong != null) {
                System.out.println("verdict\tfail\t" + guarantee + ": " + wrong);
                return;
            }
            found.add(guarantee);
        }
        System.out.println("verdict\tok\t" + written * WORDS + " words counted, " + String.join(" and ", found));
    }

    /** Writes each word again and again; returns how often. */
    static long write() throws Exception {
        var isOver = new AtomicBoolean();
        var orders = new Thread(() -> {
            try {
                new BufferedReader(new InputStreamReader(System.in)).readLine();
            } catch (java.io.IOException nobodyIsThere) {
                // The same as an order.
            }
            isOver.set(true);
        });
        orders.setDaemon(true);
        orders.start();
        long rounds = 0;
        Map<String, Object> settings = Map.of("bootstrap.servers", BOOTSTRAP, "linger.ms", "0");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (!isOver.get()) {
                for (int word = 0; word < WORDS; word++) {
                    producer.send(new ProducerRecord<>("words", Long.toString(rounds * WORDS + word), "word-" + word));
                }
                rounds++;
                Thread.sleep(20);
            }
        }
        return rounds;
    }

    /** Reads what was counted; returns what is wrong, or null. */
    static String read(String guarantee, long written) {
        Map<String, Object> settings = Map.of("bootstrap.servers", BOOTSTRAP, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest");
        var counts = new HashMap<String, Long>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partitions = new ArrayList<TopicPartition>();
            for (int partition = 0; partition < PARTITIONS; partition++) {
                partitions.add(new TopicPartition("counts-" + guarantee, partition));
            }
            consumer.assign(partitions);
            long end = System.currentTimeMillis() + WAIT_TIMEOUT_MS;
            while (counts.size() < WORDS || counts.values().stream().anyMatch(count -> count < written)) {
                if (System.currentTimeMillis() > end) {
                    return "after " + written + " rounds, the counts are " + counts;
                }
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    long count = Long.parseLong(record.value());
                    long before = counts.getOrDefault(record.key(), 0L);
                    boolean isNext = count == before + 1;
                    if (!isNext && (count > before || guarantee.equals(EXACTLY_ONCE))) {
                        return record.key() + " is counted " + count + " after " + before + ", at " + record.partition() + " "
                            + record.offset();
                    }
                    counts.put(record.key(), Math.max(count, before));
                }
            }
        }
        boolean isExact = counts.values().stream().allMatch(count -> count == written);
        return isExact || !guarantee.equals(EXACTLY_ONCE) ? null : "after " + written + " rounds, the counts are " + counts;
    }
}

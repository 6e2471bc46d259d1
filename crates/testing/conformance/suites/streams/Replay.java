// A Kafka Streams application whose logic changes. The new version reads the same topic again from its first record,
// beside the old one, and then takes over. Most of the topic is only in the remote store by then.
//
//     Replay FOLDER    prints `written` once there is a history; after a line on standard input the new version begins;
//                      then it prints `verdict TAB ok|fail TAB detail`

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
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

public final class Replay {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final int PARTITIONS = 4;
    static final int CUSTOMERS = 20;
    static final int HISTORY = 5_000;
    static final int MEANWHILE = 500;
    static final long WAIT_TIMEOUT_MS = 120_000;

    /** What each version should say of each customer. */
    static final Map<String, Long> ORDERS = new HashMap<>();
    static final Map<String, Long> AMOUNTS = new HashMap<>();

    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", BOOTSTRAP))) {
            Map<String, String> tiered = Map.of("remote.storage.enable", "true", "retention.ms", "-1",
                "local.retention.bytes", "1", "internal.segment.bytes", "20000");
            admin.createTopics(List.of(new NewTopic("orders", PARTITIONS, (short) 1).configs(tiered),
                new NewTopic("old", PARTITIONS, (short) 1), new NewTopic("new", PARTITIONS, (short) 1))).all().get();
        }
        System.out.println("verdict\t" + play(args[0]));
        System.exit(0);
    }

    static String play(String folder) throws Exception {
        try (var before = application("old", folder)) {
            write(HISTORY);
            System.out.println("written");
            new BufferedReader(new InputStreamReader(System.in)).readLine();
            try (var after = application("new", folder)) {
                write(MEANWHILE);
                String wrong = read("old", ORDERS);
                wrong = wrong == null ? read("new", AMOUNTS) : wrong;
                before.close();
                write(MEANWHILE);
                wrong = wrong == null ? read("new", AMOUNTS) : wrong;
                int orders = (HISTORY + 2 * MEANWHILE) * CUSTOMERS;
                return wrong == null ? "ok\t" + orders + " orders read again" : "fail\t" + wrong;
            }
        }
    }

    /** The old version counts orders, the new one adds their amounts. */
    static KafkaStreams application(String version, String folder) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("orders")
            .groupByKey()
            .aggregate(() -> "0", (customer, amount, sum) ->
                Long.toString(Long.parseLong(sum) + (version.equals("old") ? 1 : Long.parseLong(amount))))
            .toStream()
            .to(version);
        var settings = new Properties();
        settings.put("application.id", "orders-" + version);
        settings.put("bootstrap.servers", BOOTSTRAP);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("state.dir", folder);
        settings.put("default.key.serde", Serdes.StringSerde.class.getName());
        settings.put("default.value.serde", Serdes.StringSerde.class.getName());
        settings.put("auto.offset.reset", "earliest");
        var streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        return streams;
    }

    static void write(int rounds) {
        Map<String, Object> settings = Map.of("bootstrap.servers", BOOTSTRAP, "batch.size", "2000");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int round = 0; round < rounds; round++) {
                for (int i = 0; i < CUSTOMERS; i++) {
                    String customer = "customer-" + i;
                    long amount = round % 100 + i;
                    producer.send(new ProducerRecord<>("orders", customer, Long.toString(amount)));
                    ORDERS.merge(customer, 1L, Long::sum);
                    AMOUNTS.merge(customer, amount, Long::sum);
                }
            }
        }
    }

    /** Reads what a version says until it is right; returns what is wrong after a while, or null. */
    static String read(String version, Map<String, Long> expected) {
        Map<String, Object> settings = Map.of("bootstrap.servers", BOOTSTRAP, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest");
        var found = new HashMap<String, Long>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partitions = new ArrayList<TopicPartition>();
            for (int partition = 0; partition < PARTITIONS; partition++) {
                partitions.add(new TopicPartition(version, partition));
            }
            consumer.assign(partitions);
            long end = System.currentTimeMillis() + WAIT_TIMEOUT_MS;
            while (!found.equals(expected)) {
                if (System.currentTimeMillis() > end) {
                    return "the " + version + " version says " + found + " instead of " + expected;
                }
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    found.put(record.key(), Long.parseLong(record.value()));
                }
            }
        }
        return null;
    }
}

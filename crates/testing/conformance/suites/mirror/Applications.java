import java.io.FileReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Two applications that move between clusters. Arguments: client properties, state directory, record count. */
public class Applications {
    public static void main(String[] args) throws Exception {
        Properties client = new Properties();
        try (FileReader file = new FileReader(args[0])) {
            client.load(file);
        }
        consume(client, Integer.parseInt(args[2]));
        try (KafkaStreams streams = counter(client, args[1])) {
            streams.start();
            System.in.read();
        }
    }

    /** Prints the partition and offset of each record, and commits with leader epochs, as auto-commit does. */
    static void consume(Properties client, int count) {
        Properties settings = new Properties();
        settings.putAll(client);
        settings.putAll(Map.of("group.id", "app-java", "enable.auto.commit", "false", "auto.offset.reset", "earliest",
            "isolation.level", "read_committed", "max.poll.records", "1"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("app-events"));
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            while (count > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(record.partition() + " " + record.offset());
                    offsets.put(new TopicPartition(record.topic(), record.partition()),
                        new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), ""));
                    count--;
                }
            }
            consumer.commitSync(offsets);
        }
    }

    /** Counts words exactly once, through a repartition topic and a changelog, and emits every count. */
    static KafkaStreams counter(Properties client, String stateDirectory) {
        Properties settings = new Properties();
        settings.putAll(client);
        settings.putAll(Map.of("application.id", "app-counter", "processing.guarantee", "exactly_once_v2",
            "state.dir", stateDirectory, "statestore.cache.max.bytes", "0", "repartition.purge.interval.ms", "500",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "consumer.session.timeout.ms", "6000", "consumer.heartbeat.interval.ms", "500"));
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("app-words").groupBy((key, word) -> word).count().toStream()
            .mapValues(count -> Long.toString(count)).to("app-counts");
        return new KafkaStreams(builder.build(), settings);
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Modules IMAGE apache|confluent|deprecated: sends a record through a container, and prints its log. */
public final class Modules {
    private Modules() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        DockerImageName image = DockerImageName.parse(arguments[0]);
        DockerImageName confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        switch (arguments[1]) {
            case "apache" -> {
                var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"));
                use(kafka, kafka::getBootstrapServers);
            }
            case "confluent" -> {
                var kafka = new ConfluentKafkaContainer(confluent);
                use(kafka, kafka::getBootstrapServers);
            }
            case "deprecated" -> {
                var kafka = new org.testcontainers.containers.KafkaContainer(confluent);
                use(kafka, kafka::getBootstrapServers);
            }
            default -> throw new IllegalArgumentException(arguments[1]);
        }
    }

    private static void use(GenericContainer<?> kafka, Supplier<String> servers) throws Exception {
        try (kafka) {
            kafka.withStartupTimeout(Duration.ofMinutes(5)).start();
            Map<String, Object> configs =
                    Map.of("bootstrap.servers", servers.get(), "group.id", "billing", "auto.offset.reset", "earliest");
            try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>("orders", "tea")).get();
            }
            try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of("orders"));
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMinutes(5));
                if (records.count() != 1 || !records.iterator().next().value().equals("tea")) {
                    throw new AssertionError("the record is missing");
                }
            }
            System.out.print(kafka.getLogs());
        }
    }
}

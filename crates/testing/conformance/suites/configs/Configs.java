// Judges Milena's configs by Apache Kafka's own definitions: `Configs MILENA ADDRESS DIFFERENCES SCRATCH`.
// One line per question on standard output: `question TAB ok|fail TAB detail`.
//
// What a node says of its configs comes from DescribeConfigs. Which values it takes is asked as users ask: of a broker's
// configs by `milena server --check` and a file for each value, of the others by alterations that are only validated.

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigsOptions;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.server.metrics.ClientMetricsConfigs;
import org.apache.kafka.storage.internals.log.LogConfig;

public final class Configs {
    /** Values at the edges of Kafka's ranges, and as people write them. */
    private static final List<String> VALUES = List.of("", "-3", "-2", "-1", "0", "1", "2", "3", "4", "5", "6", "9", "10",
        "11", "17", "18", "22", "23", "25", "26", "99", "100", "1000", "1001", "1023", "1024", "2000", "9999", "10000",
        "10001", "30000", "524287", "524288", "1048575", "1048576", "8388608", "3600000", "3600001", "2147483647",
        "2147483648", "9223372036854775807", "9223372036854775808", "+7", "007", "0x10", "1_000", "1k", "0.5", "1.0",
        "1.1", "1e3", "NaN", "true", "TRUE", "yes", "delete", "Delete", "compact,delete", "compact, delete,compact",
        "[compact,delete]", "delete  # a comment", "a,,b", ",", "*", "0:1,1:2", "*,0:1", "CreateTime", "createtime",
        "LogAppendTime", "producer", "gzip", "GZIP", "none", "uncompressed", "PLAINTEXT", "plaintext", "SASL_SSL",
        "required", "localhost:9093", "1@localhost:9093", "one@localhost:9093", "http://localhost:9093", "broker",
        "broker,controller", "classic,consumer", "classic,share,streams", "upgrade", "latest", "LATEST", "earliest",
        "by_duration:PT1H",
        "BY_DURATION:PT1H", "by_duration:pt1h", "by_duration:1h", "read_committed", "uniform", "simple", "TLSv1.3", "INFO", "DEBUG");

    private static final Map<ConfigResource.Type, Map<String, ConfigDef.ConfigKey>> KAFKA = new TreeMap<>(Map.of(
        ConfigResource.Type.BROKER, AbstractKafkaConfig.CONFIG_DEF.configKeys(),
        ConfigResource.Type.TOPIC, LogConfig.configKeys(),
        ConfigResource.Type.GROUP, GroupConfig.CONFIG_DEF.configKeys(),
        ConfigResource.Type.CLIENT_METRICS, ClientMetricsConfigs.configDef().configKeys()));

    /** Refusals of a value by itself, and not for what else is set or not supported. */
    private static final Pattern REFUSAL = Pattern.compile("(Invalid value|Configuration ').*", Pattern.DOTALL);

    public static void main(String[] args) throws Exception {
        Map<String, String> meant = new LinkedHashMap<>();
        for (String line : Files.readAllLines(Path.of(args[2]))) {
            if (!line.isBlank() && !line.startsWith("#")) {
                String[] parts = line.split("\t", 2);
                meant.put(parts[0], parts[1]);
            }
        }
        Map<String, String> settings = Map.of("bootstrap.servers", args[1], "default.api.timeout.ms", "60000");
        try (Admin admin = Admin.create(new HashMap<>(settings))) {
            Map<String, String> definitions = definitions(admin);
            Map<String, String> values = brokerValues(args[0], Path.of(args[3]));
            values.putAll(otherValues(admin));
            Set<String> found = new TreeSet<>(definitions.keySet());
            found.addAll(values.keySet());
            Set<String> stale = new TreeSet<>(meant.keySet());
            stale.removeIf(place -> found.stream().anyMatch(difference -> covers(place, difference)));
            int configs = KAFKA.values().stream().mapToInt(Map::size).sum();
            verdict("definitions", definitions, meant, stale, configs + " configs");
            verdict("values", values, meant, Set.of(), configs + " configs by " + VALUES.size() + " values");
        }
    }

    /** A line of the file stands for one difference, or for all values of a config. */
    private static boolean covers(String place, String difference) {
        return difference.equals(place) || difference.startsWith(place + "=");
    }

    private static void verdict(String question, Map<String, String> found, Map<String, String> meant, Set<String> stale,
            String asked) {
        List<String> wrong = new ArrayList<>();
        found.forEach((place, what) -> {
            if (meant.keySet().stream().noneMatch(known -> covers(known, place))) {
                wrong.add(place + ": " + what);
            }
        });
        stale.forEach(place -> wrong.add(place + ": listed as a difference, and is none"));
        wrong.forEach(System.err::println);
        int known = found.size() - wrong.size() + stale.size();
        System.out.println(question + "\t" + (wrong.isEmpty()
            ? "ok\t" + asked + ", " + known + " differences that are meant"
            : "fail\t" + wrong.size() + " differences, the first: " + wrong.get(0).replace('\n', ' ')));
    }

    private static String place(ConfigResource.Type type, String name) {
        return type.name().toLowerCase(java.util.Locale.ROOT) + " " + name;
    }

    private static Map<String, String> definitions(Admin admin) throws Exception {
        admin.createTopics(List.of(new NewTopic("configs", 1, (short) 1))).all().get();
        Map<String, String> found = new TreeMap<>();
        String node = admin.describeCluster().nodes().get().iterator().next().idString();
        for (var kafka : KAFKA.entrySet()) {
            String name = kafka.getKey() == ConfigResource.Type.BROKER ? node : "configs";
            ConfigResource resource = new ConfigResource(kafka.getKey(), name);
            var options = new DescribeConfigsOptions().includeSynonyms(true);
            Collection<ConfigEntry> entries = admin.describeConfigs(List.of(resource), options).all().get().get(resource).entries();
            Map<String, ConfigEntry> told = new HashMap<>();
            entries.forEach(entry -> told.put(entry.name(), entry));
            for (var key : kafka.getValue().values()) {
                ConfigEntry entry = told.remove(key.name);
                String place = place(kafka.getKey(), key.name);
                if (entry == null && !key.internalConfig) {
                    found.put(place, "Milena does not have it");
                } else if (entry != null && !entry.type().name().equals(key.type.name())) {
                    found.put(place + " type", key.type + " in Kafka, " + entry.type() + " in Milena");
                } else if (entry != null && !entry.isSensitive()) {
                    String kafkas = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
                    String ours = standard(kafka.getKey(), entry);
                    if (!java.util.Objects.equals(kafkas, ours)) {
                        found.put(place + " default", kafkas + " in Kafka, " + ours + " in Milena");
                    }
                }
            }
            told.keySet().stream().filter(other -> !other.startsWith("milena."))
                .forEach(other -> found.put(place(kafka.getKey(), other), "Kafka does not have it"));
        }
        return found;
    }

    /** The default of a config: of a broker's the node's file may have set the value. */
    private static String standard(ConfigResource.Type type, ConfigEntry entry) {
        if (type != ConfigResource.Type.BROKER) {
            return entry.value();
        }
        return entry.synonyms().stream()
            .filter(synonym -> synonym.source() == ConfigEntry.ConfigSource.DEFAULT_CONFIG && synonym.name().equals(entry.name()))
            .map(ConfigEntry.ConfigSynonym::value).findFirst().orElse(null);
    }

    private static boolean isTaken(ConfigDef.ConfigKey key, String value) {
        try {
            new ConfigDef().define(key).parse(Map.of(key.name, value));
            return true;
        } catch (RuntimeException refused) {
            return false;
        }
    }

    private static void compare(Map<String, String> found, ConfigResource.Type type, ConfigDef.ConfigKey key, String value,
            String refusal) {
        boolean kafka = isTaken(key, value);
        if (kafka != (refusal == null)) {
            found.put(place(type, key.name) + "=" + value, kafka ? "Kafka takes it, Milena says " + refusal : "Kafka refuses it");
        }
    }

    private static Map<String, String> brokerValues(String milena, Path scratch) throws Exception {
        Map<String, String> found = new TreeMap<>();
        List<ConfigDef.ConfigKey> keys = List.copyOf(KAFKA.get(ConfigResource.Type.BROKER).values());
        Pattern complaint = Pattern.compile("  error +line (\\d+): (.*)");
        for (String value : VALUES) {
            StringBuilder text = new StringBuilder();
            keys.forEach(key -> text.append(key.name).append('=').append(value).append('\n'));
            Path file = Files.writeString(scratch.resolve("server.properties"), text);
            Process check = new ProcessBuilder(milena, "server", "--check", "--config", file.toString())
                .redirectError(ProcessBuilder.Redirect.DISCARD).start();
            Map<Integer, String> refusals = new HashMap<>();
            for (String line : new String(check.getInputStream().readAllBytes(), StandardCharsets.UTF_8).split("\n")) {
                var matcher = complaint.matcher(line);
                if (matcher.matches() && !matcher.group(2).contains("is not supported yet")) {
                    refusals.put(Integer.parseInt(matcher.group(1)), matcher.group(2));
                }
            }
            if (refusals.isEmpty()) {
                throw new IllegalStateException("no config refuses " + value + "; does `milena server --check` work?");
            }
            for (int i = 0; i < keys.size(); i++) {
                compare(found, ConfigResource.Type.BROKER, keys.get(i), value, refusals.get(i + 1));
            }
        }
        return found;
    }

    private static Map<String, String> otherValues(Admin admin) throws Exception {
        Map<String, String> found = new TreeMap<>();
        List<NewTopic> topics = new ArrayList<>();
        for (int i = 0; i < VALUES.size(); i++) {
            topics.add(new NewTopic("value-" + i, 1, (short) 1));
        }
        admin.createTopics(topics).all().get();
        for (var kafka : KAFKA.entrySet()) {
            if (kafka.getKey() == ConfigResource.Type.BROKER) {
                continue;
            }
            for (var key : kafka.getValue().values()) {
                Map<ConfigResource, Collection<AlterConfigOp>> changes = new HashMap<>();
                for (int i = 0; i < VALUES.size(); i++) {
                    var change = new AlterConfigOp(new ConfigEntry(key.name, VALUES.get(i)), AlterConfigOp.OpType.SET);
                    changes.put(new ConfigResource(kafka.getKey(), "value-" + i), List.of(change));
                }
                var answers = admin.incrementalAlterConfigs(changes, new AlterConfigsOptions().validateOnly(true)).values();
                for (int i = 0; i < VALUES.size(); i++) {
                    String refusal = null;
                    try {
                        answers.get(new ConfigResource(kafka.getKey(), "value-" + i)).get();
                    } catch (ExecutionException refused) {
                        String message = String.valueOf(refused.getCause().getMessage());
                        refusal = REFUSAL.matcher(message).matches() ? message : null;
                    }
                    compare(found, kafka.getKey(), key, VALUES.get(i), refusal);
                }
            }
        }
        return found;
    }
}

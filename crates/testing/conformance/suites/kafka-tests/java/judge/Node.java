package judge;

import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;

/** One external process and its configuration. */
final class Node {
    static final String JAAS_PROPERTY = "java.security.auth.login.config";
    /** What Apache Kafka ignores in a node's file, and Milena refuses. */
    private static final Set<String> ONLY_FOR_TOPICS = new HashSet<>(LogConfig.configNames());

    static {
        ONLY_FOR_TOPICS.removeAll(AbstractKafkaConfig.CONFIG_DEF.names());
    }

    final int id;
    final boolean broker;
    final boolean controller;
    final Path dir;
    final Map<String, String> props = new TreeMap<>();
    /** By listener, as the tests are told. */
    final Map<String, Integer> ports = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
    int brokerPort;
    int controllerPort;
    /** Zero if the node serves no metrics. */
    int metricsPort;
    /** Where the harness itself asks; without a user: no SASL. */
    int wirePort;
    String wireUser;
    String wirePassword;
    /** What the broker last told of its dynamic configuration, and when. */
    Map<String, String> dynamic = Map.of();
    long configAsked;
    Process process;
    boolean running;

    Node(int id, boolean broker, boolean controller, Path dir) {
        this.id = id;
        this.broker = broker;
        this.controller = controller;
        this.dir = dir;
    }

    Path configFile() {
        return dir.resolve("server-" + id + ".properties");
    }

    Path logFile() {
        return dir.resolve("node-" + id + ".log");
    }

    void writeConfig() throws IOException {
        RemoteStore.complete(props, dir);
        StringBuilder b = new StringBuilder();
        props.forEach((k, v) -> {
            if (!ONLY_FOR_TOPICS.contains(k)) b.append(k).append('=').append(escape(v)).append('\n');
        });
        Files.createDirectories(dir);
        Files.writeString(configFile(), b, StandardCharsets.ISO_8859_1);
    }

    private static String escape(String v) {
        StringBuilder b = new StringBuilder();
        for (int i = 0; i < v.length(); i++) {
            char c = v.charAt(i);
            if (c == '\\') b.append("\\\\");
            else if (c == '\n') b.append("\\n");
            else if (c == '\r') b.append("\\r");
            else if (c == '\t') b.append("\\t");
            else if (c == ' ' && i == 0) b.append("\\ ");
            else if (c > 126) b.append(String.format("\\u%04x", (int) c));
            else b.append(c);
        }
        return b.toString();
    }

    void start() throws IOException {
        String config = configFile().toString();
        ProcessBuilder b = new ProcessBuilder(Settings.NODE.stream().map(word -> word.replace("{config}", config)).toList());
        b.redirectInput(new File("/dev/null"));
        b.redirectErrorStream(true);
        b.redirectOutput(ProcessBuilder.Redirect.appendTo(logFile().toFile()));
        if (RemoteStore.isOn(this)) b.environment().put("MILENA_LOG", RemoteStore.LOG_FILTER);
        // Both Milena and a JVM read this variable, whereas KAFKA_OPTS would need Kafka's start scripts.
        for (String name : List.of(JAAS_PROPERTY, Kdc.CONFIG_PROPERTY)) {
            String file = System.getProperty(name);
            if (file != null) b.environment().merge("JAVA_TOOL_OPTIONS", " -D" + name + "=" + file, String::concat);
        }
        b.environment().put("KRB5RCACHEDIR", dir.toString());
        process = b.start();
        running = true;
        recordPid(process);
    }

    static void recordPid(Process process) throws IOException {
        Files.writeString(Settings.PIDS, process.pid() + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    void terminate() {
        running = false;
        if (process != null && process.isAlive()) process.destroy();
    }

    void awaitExit(long graceMs) throws InterruptedException {
        if (process == null) return;
        if (!process.waitFor(graceMs, TimeUnit.MILLISECONDS)) {
            process.destroyForcibly();
            process.waitFor();
        }
        running = false;
    }

    String tail() {
        try {
            List<String> lines = Files.readAllLines(logFile(), StandardCharsets.ISO_8859_1);
            List<String> errors = lines.stream().filter(l -> l.contains("ERROR") || l.contains("Exception") || l.contains("panicked")).limit(3).toList();
            return String.join(" | ", errors.isEmpty() ? lines.subList(Math.max(0, lines.size() - 3), lines.size()) : errors);
        } catch (IOException e) {
            return "(no log)";
        }
    }
}

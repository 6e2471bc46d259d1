package judge;

import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.utils.Utils;

import org.opentest4j.TestAbortedException;

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Nodes that are programs: how they start and stop, how we wait for them, and whether their test counts. */
public abstract class Cluster {
    private static final AtomicInteger NEXT_PORT = new AtomicInteger(ThreadLocalRandom.current().nextInt(1 << 20));
    private static final AtomicInteger NEXT_DIR = new AtomicInteger();
    private static final Set<Process> ALL = ConcurrentHashMap.newKeySet();
    private static final Pattern CLASS_NAME = Pattern.compile("(?:^|[,=])\\s*((?:[a-z_][a-z0-9_]*\\.)+[A-Z][\\w$]*)");
    /** Class names that any Kafka-compatible broker is expected to understand as a name. */
    private static final Set<String> BUILT_IN = Set.of(
        "com.sun.security.auth.module.Krb5LoginModule",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
        "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        "org.apache.kafka.coordinator.group.assignor.SimpleAssignor",
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "org.apache.kafka.server.log.remote.storage.NoOpRemoteLogMetadataManager",
        "org.apache.kafka.server.log.remote.storage.NoOpRemoteStorageManager",
        "org.apache.kafka.server.share.persister.DefaultStatePersister",
        "org.apache.kafka.server.share.persister.NoOpStatePersister",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        "org.apache.kafka.common.security.plain.PlainLoginModule",
        "org.apache.kafka.common.security.scram.ScramLoginModule");

    static {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> ALL.forEach(Process::destroyForcibly)));
    }

    final TreeMap<Integer, Node> nodes = new TreeMap<>();
    String clusterId = Uuid.randomUuid().toString();
    String label = "test";
    Path dir;
    /** Whether brokers().config() follows dynamic changes. */
    boolean dynamicConfig;
    /** Whether startBroker() leaves the waiting to settle(). */
    volatile boolean startTogether;
    private final List<Node> starting = new CopyOnWriteArrayList<>();
    /** The test body is over: stops may be kills. */
    public volatile boolean ending;
    public volatile Throwable failure;
    private boolean stopped;
    private volatile String inside;
    volatile String unchecked;

    // ------------------------------------------------------------------ verdict

    Error inside(String what) {
        Inapplicable e = new Inapplicable(what);
        if (inside == null) inside = e.getMessage();
        throw e;
    }

    /** Gives a neutral answer to a side check; the result's line tells it. */
    <T> T unchecked(String what, T neutral) {
        unchecked = what;
        return neutral;
    }

    public String touchedInside() {
        return inside;
    }

    /** Called after the test body and once more after each: stops everything, then gives the verdict. */
    public void end(Throwable failure) {
        boolean first = !stopped;
        stop();
        if (first && dir != null) {
            if (failure != null) keepLogs();
            try {
                Utils.delete(dir.toFile());
            } catch (IOException e) {
                System.err.println("not deleted: " + e);
            }
            if (failure == null && inside != null) throw new TestAbortedException(inside);
        }
    }

    void refusePlugins(Map<String, String> props) {
        props.forEach((k, v) -> {
            Matcher m = CLASS_NAME.matcher(v);
            while (m.find())
                if (!BUILT_IN.contains(m.group(1))) {
                    inside = "INAPPLICABLE: JVM plug-in " + k + "=" + m.group(1);
                    throw new TestAbortedException(inside);
                }
        });
    }

    // ------------------------------------------------------------------ life cycle

    void newDir() throws IOException {
        dir = Settings.WORK.resolve("c" + ProcessHandle.current().pid() + "-" + NEXT_DIR.incrementAndGet());
        Files.createDirectories(dir);
    }

    static int freePort() throws IOException {
        int span = Settings.PORT_HIGH - Settings.PORT_LOW + 1;
        for (int i = 0; i < span; i++) {
            int port = Settings.PORT_LOW + Math.floorMod(NEXT_PORT.getAndIncrement(), span);
            try (ServerSocket s = new ServerSocket()) {
                s.setReuseAddress(true);
                s.bind(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), port));
                return port;
            } catch (IOException e) {
                // taken
            }
        }
        throw new IOException("no free port");
    }

    void launch(Node n) throws IOException {
        n.start();
        ALL.add(n.process);
    }

    /** Ready: this broker answers Metadata and lists every wanted broker. */
    void awaitSees(Node n, Set<Integer> want) throws InterruptedException {
        until(Settings.START_MS, "node " + n.id + " did not describe brokers " + want, () -> {
            if (!n.process.isAlive()) throw new Dead("node " + n.id + " exited with " + n.process.exitValue() + ": " + n.tail());
            try (Wire w = wire(n)) {
                return Wire.brokerIds(w.brokersOnly()).containsAll(want);
            }
        });
    }

    void awaitListening(Node n) throws InterruptedException {
        until(Settings.START_MS, "controller " + n.id + " does not listen", () -> {
            if (!n.process.isAlive()) throw new Dead("node " + n.id + " exited with " + n.process.exitValue() + ": " + n.tail());
            try (java.net.Socket s = new java.net.Socket(Settings.HOST, n.controllerPort)) {
                return s.isConnected();
            }
        });
    }

    private static final class Dead extends RuntimeException {
        Dead(String message) {
            super(message);
        }
    }

    static void until(long ms, String what, Callable<Boolean> condition) throws InterruptedException {
        long deadline = System.currentTimeMillis() + ms;
        Exception last = null;
        while (true) {
            try {
                if (condition.call()) return;
            } catch (Dead | InterruptedException e) {
                throw e instanceof Dead d ? d : new RuntimeException(e);
            } catch (Exception e) {
                last = e;
            }
            if (System.currentTimeMillis() > deadline)
                throw new AssertionError("Condition not met within " + ms + " ms: " + what + (last == null ? "" : " (last: " + last + ")"));
            Thread.sleep(50);
        }
    }

    /** A stopped broker's objects go on answering in the tests' JVM: another one answers for it. */
    Wire wire(Node n) throws IOException {
        Node ask = n.running ? n : alive().stream().findFirst().orElse(n);
        return new Wire(ask.wirePort, ask.wireUser, ask.wirePassword);
    }

    Wire wire(int brokerId) throws IOException {
        return wire(node(brokerId));
    }

    public void stop() {
        if (stopped) return;
        stopped = true;
        boolean interrupted = Thread.interrupted();
        try {
            nodes.values().forEach(n -> { if (n.process != null) n.process.destroyForcibly(); });
            for (Node n : nodes.values()) n.awaitExit(Settings.GRACE_MS);
        } catch (InterruptedException e) {
            nodes.values().forEach(n -> { if (n.process != null) n.process.destroyForcibly(); });
            interrupted = true;
        }
        nodes.values().forEach(n -> { if (n.process != null) ALL.remove(n.process); });
        if (interrupted) Thread.currentThread().interrupt();
    }

    public boolean stopped() {
        return stopped;
    }

    public void shutdownBroker(int brokerId) {
        Node n = node(brokerId);
        try {
            if (ending && n.process != null) n.process.destroyForcibly();
            n.terminate();
            n.awaitExit(Settings.GRACE_MS);
        } catch (InterruptedException e) {
            n.process.destroyForcibly();
            throw new RuntimeException(e);
        }
    }

    public void startBroker(int brokerId) {
        Node n = node(brokerId);
        if (n.running) return;
        try {
            launch(n);
            if (startTogether) {
                starting.add(n);
                return;
            }
            awaitSees(n, Set.of(brokerId));
            Thread.sleep(Settings.RECONNECT_MS);
        } catch (IOException | InterruptedException e) {
            throw new RuntimeException(e);
        }
    }

    /** Before the first question to a stand-in: waits for the brokers that were started one after another. */
    synchronized void settle() throws InterruptedException {
        if (starting.isEmpty()) return;
        startTogether = false;
        Set<Integer> ids = starting.stream().map(n -> n.id).collect(Collectors.toSet());
        List<Node> waiting = List.copyOf(starting);
        starting.clear();
        for (Node n : waiting) awaitSees(n, ids);
    }

    private void keepLogs() {
        for (Node n : nodes.values())
            try {
                Path to = Settings.FAILED;
                Files.createDirectories(to);
                String base = label.replaceAll("[^A-Za-z0-9_.]", "_") + "-" + dir.getFileName() + "-" + n.id;
                if (Files.exists(n.logFile())) Files.copy(n.logFile(), to.resolve(base + ".log"));
                Files.copy(n.configFile(), to.resolve(base + ".properties"));
            } catch (IOException e) {
                System.err.println("log not kept: " + e);
            }
    }

    // ------------------------------------------------------------------ answers over the wire

    Node node(int id) {
        Node n = nodes.get(id);
        if (n == null) throw new IllegalArgumentException("Unknown node id " + id);
        return n;
    }

    public String clusterId() {
        return clusterId;
    }

    List<Node> alive() {
        return nodes.values().stream().filter(n -> n.broker && n.running).toList();
    }

    Optional<Integer> partitions(int brokerId, String topic) throws IOException {
        try (Wire w = wire(brokerId)) {
            return w.metadata(topic).topicMetadata().stream()
                .filter(t -> t.error() == org.apache.kafka.common.protocol.Errors.NONE && t.topic().equals(topic))
                .map(t -> t.partitionMetadata().size()).findFirst();
        }
    }

    /** Log dir of the replica on this broker; partition -1: of any of the topic. */
    Optional<String> replicaDir(int brokerId, String topic, int partition) throws IOException {
        if (!node(brokerId).running) return Optional.empty();
        try (Wire w = wire(brokerId)) {
            return w.logDirs().data().results().stream()
                .filter(r -> r.topics().stream().filter(t -> t.name().equals(topic)).flatMap(t -> t.partitions().stream())
                    .anyMatch(p -> partition < 0 || p.partitionIndex() == partition && !p.isFutureKey()))
                .map(r -> new File(r.logDir()).getPath()).findFirst();
        }
    }

    /**
     * No view of the metadata log from outside: all live brokers must tell the same, and (for a while) hold the logs
     * of the partitions that are theirs; then a short pause.
     */
    public void ensureConsistentMetadata() throws InterruptedException {
        List<Node> alive = alive();
        long deadline = System.currentTimeMillis() + 3_000;
        until(60_000, "brokers tell different metadata", () -> {
            Set<String> views = new HashSet<>();
            for (Node n : alive)
                try (Wire w = wire(n)) {
                    MetadataResponse m = w.metadata(null);
                    views.add(view(m));
                    if (System.currentTimeMillis() < deadline && !logs(w).containsAll(own(m, n.id))) return false;
                }
            return views.size() <= 1;
        });
        Thread.sleep(Settings.SETTLE_MS);
    }

    private static Set<TopicPartition> own(MetadataResponse m, int id) {
        return m.topicMetadata().stream().flatMap(t -> t.partitionMetadata().stream())
            .filter(p -> p.replicaIds.contains(id) && !p.offlineReplicaIds.contains(id)).map(p -> p.topicPartition).collect(Collectors.toSet());
    }

    private static Set<TopicPartition> logs(Wire w) throws IOException {
        Set<TopicPartition> s = new HashSet<>();
        w.logDirs().data().results().forEach(r -> r.topics().forEach(t -> t.partitions().forEach(p -> s.add(new TopicPartition(t.name(), p.partitionIndex())))));
        return s;
    }

    private static String view(MetadataResponse m) {
        TreeMap<String, String> topics = new TreeMap<>();
        m.data().topics().forEach(t -> topics.put(t.name(), t.topicId() + " " + t.partitions().size()));
        return topics + " " + new TreeSet<>(Wire.brokerIds(m));
    }

    static String listeners(Map<String, Integer> ports) {
        return ports.entrySet().stream().map(e -> e.getKey() + "://" + Settings.HOST + ":" + e.getValue()).collect(Collectors.joining(","));
    }
}

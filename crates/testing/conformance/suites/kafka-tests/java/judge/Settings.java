package judge;

import java.nio.file.Path;
import java.util.List;

/** What the runner passes on in the environment, and what is the same in every run. */
final class Settings {
    /** Program and arguments that start a node in the foreground; {config} stands for its server.properties. */
    static final List<String> NODE = List.of(need("NODE").split("\n"));
    /** False with --against-kafka, whose brokers take their config file without a flag. */
    static final boolean IS_MILENA = NODE.contains("--config");
    /** Only this JVM uses it. */
    static final Path WORK = Path.of(need("WORK"));
    /** The process id of each node, so that the runner can end those that outlive this JVM. */
    static final Path PIDS = WORK.resolve("pids");
    /** The logs and properties of the nodes of failed tests. */
    static final Path FAILED = WORK.resolveSibling("failed");

    /** The host's name, not its address, because some tests compare names. */
    static final String HOST = "localhost";
    /** Where the nodes listen, for example 19000-19999. */
    private static final String[] PORTS = need("PORTS").split("-");
    static final int PORT_LOW = Integer.parseInt(PORTS[0]);
    static final int PORT_HIGH = Integer.parseInt(PORTS[1]);
    static final long START_MS = 60_000;
    static final long GRACE_MS = 10_000;
    /** Nobody outside can see how far a broker has read the metadata log, so we also wait this long. */
    static final long SETTLE_MS = 150;
    /**
     * After this time, clients have connected again. They wait up to a second between two attempts, and fail requests until
     * then. Apache Kafka takes longer than that to start, and tests rely on it.
     */
    static final long RECONNECT_MS = 1_300;

    private Settings() { }

    private static String need(String key) {
        String value = System.getenv(key);
        if (value == null || value.isEmpty()) throw new IllegalStateException(key + " is not set");
        return value;
    }
}

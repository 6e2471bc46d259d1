package judge;

import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;

import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.MetricName;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/**
 * The cluster under a test based on QuorumTestHarness: one controller, then brokers one by one, as the test
 * configures them. What the configuration takes from the test's JVM is put into the node's properties:
 * ports, security plugins (see SecurityPlugins), and principal builders of plain listeners (see Relay).
 */
public final class HarnessCluster extends Cluster {
    /** The harness's own listener, where the others cannot be asked; its user is a super user. */
    static final String OWN = "JUDGE";
    private static final String OWN_USER = "judge";
    private static final String PASSWORD = "judge-secret";
    private static final String BUILDER = "principal.builder.class";
    private static final String AUTHORIZER = "authorizer.class.name";
    static final String STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    /** An authorizer that forbids something to the principal "Unauthorized" only: with another principal it is like a super user. */
    private static final String ALL_BUT_UNAUTHORIZED = "kafka.server.AlterCredentialsTest$TestStandardAuthorizer";

    private MetadataVersion release;
    private short transactions;
    private Consumer<Formatter> settings;
    private int controllerId;
    private final Map<String, Integer> controllerPorts = new LinkedHashMap<>();
    private final List<Relay> relays = new ArrayList<>();
    private ControllerServer controllerMock;

    public HarnessCluster(String label) {
        this.label = label;
        this.dynamicConfig = true;
        this.startTogether = true;
    }

    /** Starts the controller. */
    public void begin(Map<?, ?> controller, Collection<String> controllerProtocols,
                      MetadataVersion release, short transactions, Consumer<Formatter> settings) throws Exception {
        this.release = release;
        this.transactions = transactions;
        this.settings = settings;
        newDir();
        // looked for by EndToEndAuthorizationTest next to brokers().metrics(), see Mocks
        KafkaYammerMetrics.defaultRegistry().newGauge(new MetricName("kafka.network", "SocketServer", "ExpiredConnectionsKilledCount"), new Gauge<Double>() {
            @Override
            public Double value() {
                return 0.0;
            }
        });
        Map<String, String> p = text(controller);
        SecurityPlugins.translateNode(p);
        controllerId = Integer.parseInt(p.getOrDefault("node.id", "1000"));
        String first = null;
        List<String> map = new ArrayList<>();
        for (String protocol : controllerProtocols) {
            String name = first == null ? first = "CONTROLLER" : protocol;
            controllerPorts.put(name, freePort());
            map.add(name + ":" + protocol);
        }
        p.put("process.roles", "controller");
        p.put("node.id", "" + controllerId);
        p.put("log.dir", dir.resolve("controller").toString());
        p.put("metadata.log.dir", p.get("log.dir"));
        p.put("listeners", listeners(controllerPorts));
        p.put("listener.security.protocol.map", String.join(",", map));
        p.put("controller.listener.names", String.join(",", controllerPorts.keySet()));
        p.put("controller.quorum.voters", voters());
        p.put("log.segment.delete.delay.ms", "1000");
        p.put("unstable.feature.versions.enable", "true");
        authorizer(p, true);
        p.remove(BUILDER);
        refusePlugins(p);
        Node n = new Node(controllerId, false, true, dir);
        n.props.putAll(p);
        n.ports.putAll(controllerPorts);
        n.wirePort = n.controllerPort = controllerPorts.get("CONTROLLER");
        nodes.put(n.id, n);
        format(n);
        launch(n);
        awaitListening(n);
    }

    private String voters() {
        return controllerId + "@" + Settings.HOST + ":" + controllerPorts.get("CONTROLLER");
    }

    public ControllerServer controller() {
        if (controllerMock == null) {
            Node n = nodes.values().stream().filter(x -> x.controller).findFirst().orElseThrow(() -> inside("the controller before the first broker"));
            controllerMock = Mocks.controller(this, n);
        }
        return controllerMock;
    }

    /** Configures and formats a broker; it starts with its startup(). */
    public KafkaBroker broker(KafkaConfig config) throws Exception {
        Map<String, String> p = text(config.originals());
        SecurityPlugins.translateNode(p);
        Node n = new Node(config.brokerId(), true, false, dir);
        n.props.putAll(p);
        configure(n);
        refusePlugins(n.props);
        nodes.put(n.id, n);
        format(n);
        return Mocks.broker(this, n);
    }

    private void configure(Node n) throws Exception {
        Map<String, String> p = n.props;
        Map<String, String> protocols = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        for (String e : p.getOrDefault("listener.security.protocol.map", "").split(","))
            if (e.contains(":")) protocols.put(e.split(":")[0].trim(), e.split(":")[1].trim());
        Map<String, Integer> ports = new LinkedHashMap<>();
        for (String e : p.get("listeners").split(",")) {
            int port = Integer.parseInt(e.substring(e.lastIndexOf(':') + 1));
            ports.put(e.substring(0, e.indexOf(':')).trim(), port == 0 ? freePort() : port);
        }
        Map<String, Integer> advertised = new LinkedHashMap<>(ports);
        boolean restricted = authorizer(p, false);
        Set<String> users = new TreeSet<>(Set.of(OWN_USER));
        boolean relayed = false;
        for (String name : ports.keySet()) {
            String prefix = "listener.name." + name.toLowerCase(Locale.ROOT) + ".";
            String builder = p.getOrDefault(prefix + BUILDER, p.get(BUILDER));
            String protocol = protocols.getOrDefault(name, name);
            if (builder != null && protocol.equals("PLAINTEXT")) {
                KafkaPrincipalBuilder b = (KafkaPrincipalBuilder) Class.forName(builder).getDeclaredConstructor().newInstance();
                Relay r = new Relay(ports.get(name), c -> b.build(new PlaintextAuthenticationContext(c, name)).getName(), PASSWORD);
                relays.add(r);
                advertised.put(name, r.port());
                protocols.put(name, "SASL_PLAINTEXT");
                p.remove(prefix + BUILDER);
                p.put(prefix + "sasl.enabled.mechanisms", "PLAIN");
                KafkaPrincipal now = b.build(new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), name));
                if (p.getOrDefault("super.users", "").contains(now.toString()) && !now.getPrincipalType().equals("User")) superUser(p, now.getName());
                users.add(now.getName());
                users.addAll(principals(builder));
                relayed = true;
            }
        }
        if (relayed) p.remove(BUILDER);
        n.ports.putAll(advertised);
        String plain = ports.keySet().stream().filter(x -> protocols.getOrDefault(x, x).equals("PLAINTEXT")).findFirst().orElse(null);
        if (restricted || relayed || plain == null) {
            ports.put(OWN, freePort());
            advertised.put(OWN, ports.get(OWN));
            protocols.put(OWN, "SASL_PLAINTEXT");
            p.put("listener.name.judge.sasl.enabled.mechanisms", "PLAIN");
            if (relayed) {
                p.remove("security.inter.broker.protocol");
                p.put("inter.broker.listener.name", OWN);
                p.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
            }
            n.wirePort = ports.get(OWN);
            n.wireUser = OWN_USER;
            n.wirePassword = PASSWORD;
        } else n.wirePort = ports.get(plain);
        String logins = users.stream().map(u -> " user_" + u + "=\"" + PASSWORD + "\"").collect(Collectors.joining());
        for (String name : ports.keySet())
            if (name.equals(OWN) || !ports.get(name).equals(advertised.get(name)))
                p.put("listener.name." + name.toLowerCase(Locale.ROOT) + ".plain.sasl.jaas.config",
                    "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"" + OWN_USER
                        + "\" password=\"" + PASSWORD + "\"" + logins + ";");
        if (Settings.IS_MILENA && System.getProperty(Node.JAAS_PROPERTY) != null) {
            n.metricsPort = freePort();
            p.put("milena.http.listener", "127.0.0.1:" + n.metricsPort);
        }
        p.put("listeners", listeners(ports));
        p.put("advertised.listeners", listeners(advertised));
        protocols.putIfAbsent("CONTROLLER", "PLAINTEXT");
        p.put("listener.security.protocol.map", protocols.entrySet().stream().map(e -> e.getKey() + ":" + e.getValue()).collect(Collectors.joining(",")));
        p.put("controller.quorum.voters", voters());
    }

    /** Makes room for the harness behind an authorizer; true if there is one. */
    private static boolean authorizer(Map<String, String> p, boolean anonymous) {
        String a = p.getOrDefault(AUTHORIZER, "");
        if (a.isEmpty()) return false;
        if (a.equals(ALL_BUT_UNAUTHORIZED) && !p.getOrDefault(BUILDER, "").endsWith("Unauthorized")) {
            p.put(AUTHORIZER, STANDARD);
            superUser(p, "ANONYMOUS");
        }
        superUser(p, OWN_USER);
        if (anonymous) superUser(p, "ANONYMOUS"); // brokers behind a plain controller listener
        return true;
    }

    private static void superUser(Map<String, String> p, String name) {
        p.merge("super.users", "User:" + name, (a, b) -> a.isEmpty() ? b : a + ";" + b);
    }

    /** Names of the principals that the object around the principal builder defines. */
    private static Set<String> principals(String builder) throws Exception {
        Set<String> names = new LinkedHashSet<>();
        Class<?> c;
        try {
            c = Class.forName(builder.substring(0, builder.lastIndexOf('$')) + "$");
        } catch (ClassNotFoundException | StringIndexOutOfBoundsException e) {
            return names;
        }
        Object module = c.getField("MODULE$").get(null);
        for (Field f : c.getDeclaredFields())
            if (f.getType() == KafkaPrincipal.class) {
                f.setAccessible(true);
                names.add(((KafkaPrincipal) f.get(module)).getName());
            }
        return names;
    }

    static Map<String, String> text(Map<?, ?> properties) {
        Map<String, String> m = new TreeMap<>();
        properties.forEach((k, v) -> {
            if (v instanceof Password s) m.put(k.toString(), s.value());
            else if (v instanceof Class<?> c) m.put(k.toString(), c.getName());
            else if (v instanceof Collection<?> c) m.put(k.toString(), c.stream().map(String::valueOf).collect(Collectors.joining(",")));
            else if (v != null) m.put(k.toString(), v.toString());
        });
        return m;
    }

    private void format(Node n) throws Exception {
        n.writeConfig();
        Formatter f = new Formatter();
        f.setPrintStream(new PrintStream(new ByteArrayOutputStream()));
        f.setNodeId(n.id);
        f.setClusterId(clusterId);
        f.setReleaseVersion(release);
        f.setFeatureLevel("transaction.version", transactions);
        f.setUnstableFeatureVersionsEnabled(true);
        f.setIgnoreFormatted(true);
        f.setControllerListenerName("CONTROLLER");
        settings.accept(f);
        clusterId = f.clusterId();
        String dirs = n.props.getOrDefault("log.dirs", n.props.get("log.dir"));
        for (String d : (dirs + "," + n.props.getOrDefault("metadata.log.dir", dirs.split(",")[0])).split(",")) {
            Files.createDirectories(Path.of(d.trim()));
            f.addDirectory(d.trim());
        }
        f.setMetadataLogDirectory(n.props.getOrDefault("metadata.log.dir", dirs.split(",")[0].trim()));
        f.run();
    }

    @Override
    public void stop() {
        super.stop();
        relays.forEach(Relay::close);
    }
}

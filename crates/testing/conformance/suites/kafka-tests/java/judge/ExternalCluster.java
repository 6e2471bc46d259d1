package judge;

import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;

import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.SslManager;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.raft.DynamicVoters;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.fault.FaultHandlerException;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** A ClusterInstance whose nodes are external processes. */
public final class ExternalCluster extends Cluster implements ClusterInstance {
    /** The harness's own listener on a broker whose client listener uses TLS. */
    private static final String HARNESS_LISTENER = "HARNESS";
    private static final String ADMIN_LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
        + " username=\"" + JaasUtils.KAFKA_PLAIN_ADMIN + "\""
        + " password=\"" + JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD + "\"";

    private final ClusterConfig config;
    private final boolean combined;
    private SslManager tls;
    private Map<String, Object> serverTls;
    private boolean formatted;
    private boolean started;
    private Map<Integer, KafkaBroker> brokerMocks;
    private Map<Integer, ControllerServer> controllerMocks;

    public ExternalCluster(ClusterConfig config, boolean combined) {
        this(config, combined, Uuid.randomUuid().toString());
    }

    public ExternalCluster(ClusterConfig config, boolean combined, String clusterId) {
        this.clusterId = clusterId;
        this.config = config;
        this.combined = combined;
        this.dynamicConfig = true;
    }

    // ------------------------------------------------------------------ life cycle

    public void begin(String label) throws Exception {
        this.label = label;
        format();
        if (config.isAutoStart()) start();
    }

    private void format() throws Exception {
        if (formatted) return;
        formatted = true;
        refusePlugins(config.serverProperties());
        config.perServerOverrideProperties().values().forEach(this::refusePlugins);
        newDir();
        int firstController = combined ? 0 : 3000;
        Set<Integer> brokerIds = new TreeSet<>();
        Set<Integer> controllerIds = new TreeSet<>();
        for (int i = 0; i < config.numBrokers(); i++) brokerIds.add(i);
        for (int i = 0; i < config.numControllers(); i++) controllerIds.add(firstController + i);
        for (int id : Stream.concat(brokerIds.stream(), controllerIds.stream()).collect(Collectors.toCollection(TreeSet::new))) {
            Node n = new Node(id, brokerIds.contains(id), controllerIds.contains(id), dir);
            if (n.broker) n.ports.put(config.brokerListenerName().value(), n.wirePort = n.brokerPort = freePort());
            if (n.controller) n.ports.put(config.controllerListenerName().value(), n.controllerPort = freePort());
            if (n.broker && usesTls(config.brokerSecurityProtocol())) n.wirePort = freePort();
            if (usesSasl(config.brokerSecurityProtocol())) {
                n.wireUser = JaasUtils.KAFKA_PLAIN_ADMIN;
                n.wirePassword = JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD;
            }
            nodes.put(id, n);
        }
        for (int id : config.perServerOverrideProperties().keySet())
            if (!nodes.containsKey(id)) throw new IllegalArgumentException("The test has properties for node " + id + ", which does not exist");
        for (Node n : nodes.values()) configure(n);
        Uuid standaloneDir = Uuid.randomUuid();
        for (Node n : nodes.values()) {
            n.writeConfig();
            format(n, firstController, standaloneDir);
        }
    }

    private void configure(Node n) {
        String brokerListener = config.brokerListenerName().value();
        String controllerListener = config.controllerListenerName().value();
        Map<String, String> p = n.props;
        p.putAll(config.serverProperties());
        p.put("process.roles", n.broker && n.controller ? "broker,controller" : n.broker ? "broker" : "controller");
        p.put("node.id", "" + n.id);
        List<String> logDirs = new ArrayList<>();
        if (n.broker)
            for (int d = 0; d < config.numDisksPerBroker(); d++)
                logDirs.add(dir.resolve((n.controller ? "combined_" + n.id + "_" : "broker_" + n.id + "_data") + d).toString());
        else logDirs.add(dir.resolve("controller_" + n.id).toString());
        p.put("log.dirs", String.join(",", logDirs));
        p.put("metadata.log.dir", logDirs.get(0));
        // as in Kafka's kit: an isolated controller behind a plain listener has no authorizer
        if (n.controller) sasl(p, config.controllerSecurityProtocol());
        if (n.broker) sasl(p, config.brokerSecurityProtocol());
        jaas(p, config.controllerSecurityProtocol(), controllerListener);
        if (n.broker) jaas(p, config.brokerSecurityProtocol(), brokerListener);
        p.putIfAbsent("listener.security.protocol.map", brokerListener + ":" + config.brokerSecurityProtocol().name + ","
            + controllerListener + ":" + config.controllerSecurityProtocol().name);
        List<String> listeners = new ArrayList<>();
        if (n.broker) listeners.add(brokerListener + "://" + Settings.HOST + ":" + n.brokerPort);
        if (n.controller) listeners.add(controllerListener + "://" + Settings.HOST + ":" + n.controllerPort);
        p.putIfAbsent("listeners", String.join(",", listeners));
        if (usesTls(config.brokerSecurityProtocol()) || usesTls(config.controllerSecurityProtocol())) configureTls(n);
        p.putIfAbsent("inter.broker.listener.name", brokerListener);
        p.putIfAbsent("controller.listener.names", controllerListener);
        if (config.standalone()) p.put("controller.quorum.bootstrap.servers", quorum(false));
        else p.put("controller.quorum.voters", quorum(true));
        p.putIfAbsent("log.cleaner.dedupe.buffer.size", "2097152");
        if (n.broker) p.remove("controller.quorum.auto.join.enable");
        p.putAll(config.perServerOverrideProperties().getOrDefault(n.id, Map.of()));
        p.putIfAbsent("unstable.feature.versions.enable", "true");
        p.putIfAbsent("unstable.api.versions.enable", "true");
    }

    private void configureTls(Node n) {
        if (tls == null) {
            tls = new SslManager();
            serverTls = tls.createSslConfig();
        }
        HarnessCluster.text(serverTls).forEach(n.props::putIfAbsent);
        if (n.wirePort == n.brokerPort) return;
        SecurityProtocol protocol = n.wireUser == null ? SecurityProtocol.PLAINTEXT : SecurityProtocol.SASL_PLAINTEXT;
        n.props.merge("listeners", "," + Cluster.listeners(Map.of(HARNESS_LISTENER, n.wirePort)), String::concat);
        n.props.merge("listener.security.protocol.map", "," + HARNESS_LISTENER + ":" + protocol.name, String::concat);
        jaas(n.props, protocol, HARNESS_LISTENER);
    }

    private static boolean usesTls(SecurityProtocol protocol) {
        return protocol == SecurityProtocol.SSL || protocol == SecurityProtocol.SASL_SSL;
    }

    private static boolean usesSasl(SecurityProtocol protocol) {
        return protocol == SecurityProtocol.SASL_PLAINTEXT || protocol == SecurityProtocol.SASL_SSL;
    }

    private String quorum(boolean withIds) {
        return nodes.values().stream().filter(n -> n.controller)
            .map(n -> (withIds ? n.id + "@" : "") + Settings.HOST + ":" + n.controllerPort).collect(Collectors.joining(","));
    }

    private static void sasl(Map<String, String> p, SecurityProtocol protocol) {
        if (!usesSasl(protocol)) return;
        p.putIfAbsent("sasl.enabled.mechanisms", "PLAIN");
        p.putIfAbsent("sasl.mechanism.inter.broker.protocol", "PLAIN");
        p.putIfAbsent("sasl.mechanism.controller.protocol", "PLAIN");
        p.putIfAbsent("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        p.putIfAbsent("allow.everyone.if.no.acl.found", "false");
        p.putIfAbsent("super.users", "User:" + JaasUtils.KAFKA_PLAIN_ADMIN);
    }

    private static void jaas(Map<String, String> p, SecurityProtocol protocol, String listener) {
        if (!usesSasl(protocol)) return;
        String jaas = ADMIN_LOGIN
            + " user_" + JaasUtils.KAFKA_PLAIN_ADMIN + "=\"" + JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD + "\""
            + " user_" + JaasUtils.KAFKA_PLAIN_USER1 + "=\"" + JaasUtils.KAFKA_PLAIN_USER1_PASSWORD + "\";";
        String prefix = "listener.name." + listener.toLowerCase();
        p.putIfAbsent(prefix + ".plain.sasl.jaas.config", jaas);
        if (p.getOrDefault("sasl.enabled.mechanisms", "").contains("SCRAM-SHA-256")) {
            p.putIfAbsent(prefix + ".scram-sha-256.sasl.jaas.config", ScramLoginModule.class.getName() + " required;");
        }
    }

    /** Kafka's own formatter, inside this JVM: writes meta.properties and bootstrap.checkpoint. */
    private void format(Node n, int firstController, Uuid standaloneDir) throws Exception {
        Formatter f = new Formatter();
        f.setPrintStream(new PrintStream(new ByteArrayOutputStream()));
        f.setNodeId(n.id);
        f.setClusterId(clusterId);
        f.setDirectories(List.of(n.props.get("log.dirs").split(",")));
        f.setReleaseVersion(config.metadataVersion());
        for (var e : config.features().entrySet())
            if (!e.getKey().featureName().equals(MetadataVersion.FEATURE_NAME)) f.setFeatureLevel(e.getKey().featureName(), e.getValue());
        f.setUnstableFeatureVersionsEnabled(true);
        f.setIgnoreFormatted(false);
        f.setControllerListenerName(config.controllerListenerName().value());
        f.setMetadataLogDirectory(n.props.get("metadata.log.dir"));
        if (config.standalone()) {
            if (n.id == firstController) f.setInitialControllers(DynamicVoters.parse(voter(n, standaloneDir)));
            f.setHasDynamicQuorum(true);
        }
        for (String d : n.props.get("log.dirs").split(",")) Files.createDirectories(Path.of(d));
        f.run();
    }

    private String voter(Node n, Uuid directory) {
        return n.id + "@" + Settings.HOST + ":" + n.controllerPort + ":" + directory;
    }

    @Override
    public void start() {
        try {
            format();
            if (started) return;
            started = true;
            for (Node n : nodes.values()) if (n.controller) launch(n);
            for (Node n : nodes.values()) if (!n.controller) launch(n);
            awaitAll();
        } catch (RuntimeException e) {
            throw e;
        } catch (Exception e) {
            throw new RuntimeException("Failed to start external cluster: " + e.getMessage(), e);
        }
    }

    private void awaitAll() throws InterruptedException {
        Set<Integer> want = nodes.values().stream().filter(n -> n.broker && n.running).map(n -> n.id).collect(Collectors.toSet());
        for (Node n : nodes.values())
            if (n.broker && n.running) awaitSees(n, want);
            else if (n.running && want.isEmpty()) awaitListening(n);
    }

    @Override
    public void restartBroker(int brokerId, Map<String, Object> overrides) {
        Map<String, String> changed = HarnessCluster.text(overrides);
        refusePlugins(changed);
        shutdownBroker(brokerId);
        node(brokerId).props.putAll(changed);
        startReconfigured(node(brokerId));
    }

    @Override
    public void restartBrokersWithSwappedClientListenerPorts(int firstId, int secondId) {
        shutdownBroker(firstId);
        shutdownBroker(secondId);
        int firstPort = node(firstId).brokerPort;
        moveClientListener(node(firstId), node(secondId).brokerPort);
        moveClientListener(node(secondId), firstPort);
        startReconfigured(node(firstId));
        startReconfigured(node(secondId));
    }

    private void moveClientListener(Node n, int port) {
        n.props.compute("listeners", (name, listeners) -> listeners.replace(":" + n.brokerPort, ":" + port));
        if (n.wirePort == n.brokerPort) n.wirePort = port;
        n.ports.put(config.brokerListenerName().value(), n.brokerPort = port);
    }

    private void startReconfigured(Node n) {
        try {
            n.writeConfig();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        brokerMocks = null;
        startBroker(n.id);
    }

    // ------------------------------------------------------------------ plain answers

    @Override
    public Map<String, Object> setClientSslConfig(Map<String, Object> configs) {
        SecurityProtocol protocol = config.brokerSecurityProtocol();
        if (!usesTls(protocol)) return configs;
        Map<String, Object> props = new HashMap<>(configs);
        props.putIfAbsent("security.protocol", protocol.name);
        if (usesSasl(protocol)) {
            props.putIfAbsent("sasl.mechanism", "PLAIN");
            props.putIfAbsent("sasl.jaas.config", ADMIN_LOGIN + ";");
        }
        props.putAll(tls.createClientSslConfig());
        props.put("ssl.endpoint.identification.algorithm", "");
        return props;
    }

    @Override
    public Type type() {
        return combined ? Type.CO_KRAFT : Type.KRAFT;
    }

    @Override
    public ClusterConfig config() {
        return config;
    }

    @Override
    public Set<Integer> controllerIds() {
        return nodes.values().stream().filter(n -> n.controller).map(n -> n.id).collect(Collectors.toCollection(TreeSet::new));
    }

    @Override
    public Set<Integer> brokerIds() {
        return nodes.values().stream().filter(n -> n.broker).map(n -> n.id).collect(Collectors.toCollection(TreeSet::new));
    }

    @Override
    public ListenerName clientListener() {
        return config.brokerListenerName();
    }

    @Override
    public ListenerName controllerListenerName() {
        return config.controllerListenerName();
    }

    @Override
    public String bootstrapServers() {
        return nodes.values().stream().filter(n -> n.broker).map(n -> Settings.HOST + ":" + n.brokerPort).collect(Collectors.joining(","));
    }

    @Override
    public String bootstrapControllers() {
        return quorum(false);
    }

    @Override
    public List<Integer> controllerBoundPorts() {
        return nodes.values().stream().filter(n -> n.controller).map(n -> n.controllerPort).toList();
    }

    @Override
    public List<Integer> brokerBoundPorts() {
        return nodes.values().stream().filter(n -> n.broker).map(n -> n.brokerPort).toList();
    }

    @Override
    public boolean started() {
        return started;
    }

    @Override
    public Optional<FaultHandlerException> firstFatalException() {
        return Optional.empty();
    }

    @Override
    public Optional<FaultHandlerException> firstNonFatalException() {
        return Optional.empty();
    }

    @Override
    public Set<GroupProtocol> supportedGroupProtocols() {
        String p = config.serverProperties().getOrDefault("group.coordinator.rebalance.protocols", "classic,consumer");
        return p.contains("consumer") ? Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER) : Set.of(GroupProtocol.CLASSIC);
    }

    // ------------------------------------------------------------------ waiting, over the wire

    @Override
    public void waitForReadyBrokers() throws InterruptedException {
        Set<Integer> want = brokerIds();
        for (Node n : alive()) awaitSees(n, want);
    }

    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        if (partitions <= 0) throw new IllegalArgumentException("a topic has at least one partition, not " + partitions);
        for (Node n : alive())
            until(60_000, topic + " with " + partitions + " partitions on broker " + n.id, () -> partitions(n.id, topic).equals(Optional.of(partitions)));
        ensureConsistentMetadata();
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        for (Node n : alive())
            until(60_000, topic + " gone from metadata of broker " + n.id, () -> partitions(n.id, topic).isEmpty());
        for (Node n : alive())
            until(15_000, topic + " gone from log dirs of broker " + n.id, () -> replicaDir(n.id, topic, -1).isEmpty());
        ensureConsistentMetadata();
    }

    @Override
    public void ensureConsistentMetadata(Collection<KafkaBroker> brokers, Collection<ControllerServer> controllers) throws InterruptedException {
        ensureConsistentMetadata();
    }

    @Override
    public List<Authorizer> authorizers() {
        throw inside("authorizers()");
    }

    @Override
    public void waitAcls(AclBindingFilter filter, Collection<AccessControlEntry> entries) throws InterruptedException {
        Set<AccessControlEntry> want = new HashSet<>(entries);
        for (Node n : alive())
            until(15_000, "acls " + entries + " on broker " + n.id, () -> {
                try (Wire w = wire(n)) {
                    Set<AccessControlEntry> is = new HashSet<>();
                    DescribeAclsResponse.aclBindings(w.acls(filter).resources()).forEach(b -> is.add(b.entry()));
                    return is.equals(want);
                }
            });
        Thread.sleep(Settings.SETTLE_MS);
    }

    // ------------------------------------------------------------------ stand-ins for the broker objects

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        if (brokerMocks == null) {
            brokerMocks = new LinkedHashMap<>();
            for (Node n : nodes.values()) if (n.broker) brokerMocks.put(n.id, Mocks.broker(this, n));
        }
        return brokerMocks;
    }

    @Override
    public Map<Integer, KafkaBroker> aliveBrokers() {
        return brokers().entrySet().stream().filter(e -> node(e.getKey()).running)
            .collect(Collectors.toMap(Map.Entry::getKey, Map.Entry::getValue));
    }

    @Override
    public Map<Integer, ControllerServer> controllers() {
        if (controllerMocks == null) {
            controllerMocks = new LinkedHashMap<>();
            for (Node n : nodes.values()) if (n.controller) controllerMocks.put(n.id, Mocks.controller(this, n));
        }
        return controllerMocks;
    }
}

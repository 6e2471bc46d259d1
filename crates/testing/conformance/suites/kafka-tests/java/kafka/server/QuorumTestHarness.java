package kafka.server;

import judge.HarnessCluster;
import judge.Inapplicable;
import judge.SecurityPlugins;
import judge.Verdict;

import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.fault.MockFaultHandler;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.provider.Arguments;
import org.slf4j.LoggerFactory;

import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.stream.Stream;

import com.typesafe.scalalogging.Logger;
import com.typesafe.scalalogging.Logger$;
import kafka.utils.Logging;
import kafka.utils.TestInfoUtils;
import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/**
 * The other class that we replace: the base of KafkaServerTestHarness, IntegrationTestHarness and BaseRequestTest. It has the
 * members that these and the tests use, and its brokers are programs.
 */
@Tag("integration")
@ExtendWith(Verdict.class)
public abstract class QuorumTestHarness implements Logging {
    private final MockFaultHandler faultHandler = new MockFaultHandler("quorumTestHarnessFaultHandler");
    private final QuorumTestHarnessFaultHandlerFactory faultHandlerFactory = new QuorumTestHarnessFaultHandlerFactory(faultHandler);
    private Logger logger;
    private String logIdent;
    private TestInfo testInfo;
    private HarnessCluster cluster;

    public HarnessCluster externalCluster() {
        return cluster;
    }

    // ------------------------------------------------------------------ what subclasses override

    public SecurityProtocol controllerListenerSecurityProtocol() {
        return SecurityProtocol.PLAINTEXT;
    }

    public Seq<SecurityProtocol> extraControllerSecurityProtocols() {
        return seq(List.of());
    }

    public Seq<Properties> kraftControllerConfigs(TestInfo testInfo) {
        return seq(List.of(new Properties()));
    }

    public MetadataVersion metadataVersion() {
        return MetadataVersion.latestTesting();
    }

    public void addFormatterSettings(Formatter formatter) { }

    @BeforeEach
    public void setUp(TestInfo testInfo) {
        this.testInfo = testInfo;
        SecurityPlugins.translateClients(this);
        List<String> protocols = new ArrayList<>(List.of(controllerListenerSecurityProtocol().name));
        CollectionConverters.asJava(extraControllerSecurityProtocols()).forEach(p -> protocols.add(p.name));
        String label = testInfo.getTestClass().map(Class::getSimpleName).orElse("") + "." + testInfo.getTestMethod().map(m -> m.getName()).orElse("");
        try {
            cluster = new HarnessCluster(label);
            cluster.begin(kraftControllerConfigs(testInfo).head(), protocols, metadataVersion(),
                (short) (TestInfoUtils.isTransactionV2Enabled(testInfo) ? 2 : 1), this::addFormatterSettings);
        } catch (Exception e) {
            throw sneaky(e);
        }
    }

    @AfterEach
    public void tearDown() {
        try {
            if (cluster != null) cluster.end(cluster.failure);
        } finally {
            System.clearProperty("java.security.auth.login.config");
            javax.security.auth.login.Configuration.setConfiguration(null);
        }
    }

    // ------------------------------------------------------------------ what they call

    public KafkaBroker createBroker(KafkaConfig config, Time time, boolean startup, Option<String> threadNamePrefix) {
        try {
            KafkaBroker broker = cluster.broker(config);
            if (startup) broker.startup();
            return broker;
        } catch (Exception e) {
            throw sneaky(e);
        }
    }

    public Time createBroker$default$2() {
        return Time.SYSTEM;
    }

    public boolean createBroker$default$3() {
        return true;
    }

    public Option<String> createBroker$default$4() {
        return Option.empty();
    }

    public ControllerServer controllerServer() {
        return cluster.controller();
    }

    public Seq<ControllerServer> controllerServers() {
        return seq(List.of(controllerServer()));
    }

    public void shutdownKRaftController() {
        controllerServer().shutdown();
    }

    public QuorumImplementation implementation() {
        throw new Inapplicable("QuorumTestHarness.implementation");
    }

    public MockFaultHandler faultHandler() {
        return faultHandler;
    }

    public QuorumTestHarnessFaultHandlerFactory faultHandlerFactory() {
        return faultHandlerFactory;
    }

    public Option<GroupProtocol> maybeGroupProtocolSpecified() {
        return TestInfoUtils.maybeGroupProtocolSpecified(testInfo);
    }

    public GroupProtocol groupProtocolFromTestParameters() {
        return maybeGroupProtocolSpecified().get();
    }

    public static Stream<Arguments> getTestGroupProtocolParametersAll() {
        return Stream.of(Arguments.of("classic"), Arguments.of("consumer"));
    }

    public static Stream<Arguments> getTestGroupProtocolParametersClassicGroupProtocolOnly() {
        return Stream.of(Arguments.of("classic"));
    }

    public static Stream<Arguments> getTestGroupProtocolParametersConsumerGroupProtocolOnly() {
        return Stream.of(Arguments.of("consumer"));
    }

    // ------------------------------------------------------------------ kafka.utils.Logging

    @Override
    public Logger logger() {
        if (logger == null) logger = Logger$.MODULE$.apply(LoggerFactory.getLogger(getClass()));
        return logger;
    }

    @Override
    public String logIdent() {
        return logIdent;
    }

    @Override
    public void logIdent_$eq(String ident) {
        logIdent = ident;
    }

    private static <T> Seq<T> seq(List<T> list) {
        return CollectionConverters.asScala(list).toSeq();
    }

    @SuppressWarnings("unchecked")
    private static <E extends Throwable> RuntimeException sneaky(Throwable e) throws E {
        throw (E) e;
    }
}

package org.apache.kafka.common.test.junit;

import judge.ExternalCluster;
import judge.Verdict;

import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;

import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;

import java.util.List;
import java.util.Set;

/**
 * One of the two classes of Kafka's that we replace, by being first on the class path. Kafka's ClusterTestExtensions makes one
 * for each run of a test, with this constructor. Kafka's own starts servers inside the JVM; ours starts programs.
 */
public class RaftClusterInvocationContext implements TestTemplateInvocationContext {
    private final String name;
    private final ClusterConfig config;
    private final boolean combined;

    public RaftClusterInvocationContext(String name, ClusterConfig config, boolean combined) {
        this.name = name;
        this.config = config;
        this.combined = combined;
    }

    @Override
    public String getDisplayName(int index) {
        return "[" + index + "] " + config.numBrokers() + "+" + config.numControllers() + " " + config.metadataVersion() + (config.brokerSecurityProtocol().name.equals("PLAINTEXT") ? "" : " SASL")
            + (config.tags().isEmpty() ? "" : " " + String.join(",", config.tags()));
    }

    @Override
    public List<Extension> getAdditionalExtensions() {
        Set<Type> types = config.clusterTypes();
        // A test with one broker gets one process if it allows that, to be quick. Tests with several stop some of them, and the
        // controller has to stay.
        boolean several = config.numBrokers() > 1;
        ExternalCluster cluster = new ExternalCluster(config, combined);
        if (several ? combined && types.contains(Type.KRAFT) : !combined && types.contains(Type.CO_KRAFT))
            return List.of(new ClusterInstanceParameterResolver(cluster), // constructors are called before the condition
                (ExecutionCondition) c -> ConditionEvaluationResult.disabled("DUPLICATE: the same runs with controllers elsewhere"));
        return List.of(
            new Verdict(c -> cluster),
            (BeforeEachCallback) c -> cluster.begin(c.getRequiredTestClass().getSimpleName() + "." + name),
            (AfterTestExecutionCallback) c -> cluster.end(c.getExecutionException().orElse(null)),
            (AfterEachCallback) c -> cluster.end(c.getExecutionException().orElse(null)),
            new ClusterInstanceParameterResolver(cluster));
    }
}

package judge;

import kafka.api.IntegrationTestHarness;

import java.util.List;
import java.util.Map;
import java.util.Properties;

/** Replaces test plugins that only map principals or check passwords with equivalent configs. */
public final class SecurityPlugins {
    private static final String BUILDER = "principal.builder.class";
    private static final String CLIENT_HANDLER = "sasl.client.callback.handler.class";
    private static final String PLAIN_TEST = "kafka.api.SaslPlainSslEndToEndAuthorizationTest";

    private static final String SERVER_RULES = "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/,";
    private static final Map<String, String> MAPPING_RULES = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder",
        SERVER_RULES + "DEFAULT",
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        SERVER_RULES + "RULE:^O=A .*,CN=client$/client/,RULE:^.+$/ANONYMOUS/");

    private SecurityPlugins() { }

    static void translateNode(Map<String, String> props) {
        // This subclass only adds hooks. The tests that use them are listed in inside.txt.
        props.replace("authorizer.class.name", "kafka.api.SslAdminIntegrationTest$TestableStandardAuthorizer",
            HarnessCluster.STANDARD);
        String builder = props.getOrDefault(BUILDER, "");
        if (MAPPING_RULES.containsKey(builder)) {
            props.remove(BUILDER);
            props.put("ssl.principal.mapping.rules", MAPPING_RULES.get(builder));
        } else if (builder.startsWith(PLAIN_TEST)) {
            props.values().removeIf(value -> value.startsWith(PLAIN_TEST));
            props.put("listener.name.sasl_ssl.plain.sasl.jaas.config",
                plainModule("admin", "admin", "user", "plain-user2"));
        }
    }

    /** No config renames a PLAIN user, so clients authenticate under the names that the builder would return. */
    public static void translateClients(Object instance) {
        if (!instance.getClass().getName().equals(PLAIN_TEST)) return;
        IntegrationTestHarness test = (IntegrationTestHarness) instance;
        for (Properties client : List.of(test.producerConfig(), test.consumerConfig(), test.adminClientConfig()))
            authenticateAs(client, "user");
        authenticateAs(test.superuserClientConfig(), "admin");
    }

    private static void authenticateAs(Properties client, String user) {
        client.remove(CLIENT_HANDLER);
        client.put("sasl.jaas.config", plainModule(user));
    }

    private static String plainModule(String user, String... accepted) {
        StringBuilder module = new StringBuilder("org.apache.kafka.common.security.plain.PlainLoginModule required");
        module.append(" username=\"%1$s\" password=\"%1$s-secret\"".formatted(user));
        for (String name : accepted) module.append(" user_%1$s=\"%1$s-secret\"".formatted(name));
        return module + ";";
    }
}

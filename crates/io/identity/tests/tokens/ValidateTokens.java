import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.AppConfigurationEntry.LoginModuleControlFlag;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator;

/**
 * Asks Apache Kafka's validator about tokens.
 *
 * <p>Each line of the file has a token and the broker's configs, separated by tabs. For each, it prints "admitted" and
 * the user, or the reason.
 */
public final class ValidateTokens {
    private ValidateTokens() {}

    public static void main(String[] args) throws Exception {
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String[] fields = line.split("\t");
            Map<String, String> configs = new HashMap<>();
            for (int i = 1; i < fields.length; i++) {
                String[] pair = fields[i].split("=", 2);
                configs.put(pair[0], pair[1]);
            }
            System.out.println(verdict(fields[0], configs).replaceAll("\\s+", " "));
        }
    }

    private static String verdict(String token, Map<String, String> configs) throws Exception {
        String keys = configs.get("sasl.oauthbearer.jwks.endpoint.url");
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", keys);
        var module = new AppConfigurationEntry("OAuthBearerLoginModule", LoginModuleControlFlag.REQUIRED, Map.of());
        try (BrokerJwtValidator validator = new BrokerJwtValidator()) {
            validator.configure(new ConfigDef().withClientSaslSupport().parse(configs), "OAUTHBEARER", List.of(module));
            try {
                return "admitted " + validator.validate(token).principalName();
            } catch (RuntimeException e) {
                return e.toString();
            }
        }
    }
}

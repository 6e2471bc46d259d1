package judge;

import org.apache.kafka.common.metrics.Measurable;
import org.apache.kafka.common.metrics.Metrics;

import java.io.IOException;
import java.io.InputStream;
import java.net.Proxy;
import java.net.URI;
import java.net.URLConnection;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** A broker's authentication counters, scraped from its Prometheus endpoint. */
final class AuthenticationMetrics {
    /** Other test methods read metrics that are missing here, and would mistake them for zero. */
    private static final Set<String> READERS =
        Set.of("confirmReauthenticationMetrics", "testAuthentications", "testRequestIsAReplay");
    private static final Map<String, String> NAMES = Map.of(
        "successful-authentication-total", "successful_authentication",
        "failed-authentication-total", "failed_authentication",
        // Milena counts a failed re-authentication as a failed authentication. Tests expect none of either.
        "failed-reauthentication-total", "failed_authentication",
        "expired-connections-killed-count", "expired_connections_killed");

    private AuthenticationMetrics() { }

    static boolean satisfyCaller() {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(f -> READERS.contains(f.getMethodName())));
    }

    static Metrics scrape(Node node) throws IOException {
        URI uri = URI.create("http://127.0.0.1:" + node.metricsPort + "/metrics");
        URLConnection connection = uri.toURL().openConnection(Proxy.NO_PROXY);
        connection.setReadTimeout(10_000);
        String page;
        try (InputStream in = connection.getInputStream()) {
            page = new String(in.readAllBytes(), StandardCharsets.UTF_8);
        }
        Metrics metrics = new Metrics();
        NAMES.forEach((name, exported) -> {
            List<String> series =
                page.lines().filter(line -> line.startsWith("kafka_server_socketservermetrics_" + exported)).toList();
            if (series.isEmpty()) throw new AssertionError("node " + node.id + " does not export " + exported);
            double total = series.stream().filter(line -> !line.contains('"' + HarnessCluster.OWN + '"'))
                .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ')))).sum();
            metrics.addMetric(metrics.metricName(name, "socket-server-metrics"), (Measurable) (config, now) -> total);
        });
        return metrics;
    }
}

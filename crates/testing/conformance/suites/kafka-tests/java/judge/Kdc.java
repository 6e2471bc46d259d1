package judge;

import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** An MIT Kerberos KDC on the loopback interface, for the realm that Kafka's tests expect. */
public final class Kdc {
    static final String CONFIG_PROPERTY = "java.security.krb5.conf";

    private static final String CONFIG = """
        [libdefaults]
        default_realm = EXAMPLE.COM
        dns_lookup_kdc = false
        dns_lookup_realm = false
        dns_canonicalize_hostname = false
        rdns = false
        qualify_shortname = ""
        udp_preference_limit = 1
        [realms]
        EXAMPLE.COM = {
            kdc = 127.0.0.1:%1$s
            kdc_listen = 127.0.0.1:%1$s
            kdc_tcp_listen = 127.0.0.1:%1$s
            database_name = %2$s/principals
            key_stash_file = %2$s/stash
        }
        [logging]
        default = STDERR
        """;

    private final Path dir;
    private final Path config;
    private final Path log;
    private Process process;

    public Kdc(Path dir) {
        this.dir = dir;
        config = dir.resolve("krb5.conf");
        log = dir.resolve("kdc.log");
    }

    public void start() throws Exception {
        int port = Cluster.freePort();
        Files.writeString(config, CONFIG.formatted(port, dir));
        run("kdb5_util", "create", "-s", "-P", "dummy");
        // The runner recognizes a leftover process by the work directory in its arguments.
        process = launch("krb5kdc", "-n", "-P", dir.resolve("kdc.pid").toString());
        Node.recordPid(process);
        Cluster.until(Settings.START_MS, "the KDC is not listening", () -> {
            if (!process.isAlive()) throw new AssertionError("krb5kdc exited: " + Files.readString(log));
            try (Socket socket = new Socket("127.0.0.1", port)) {
                return true;
            }
        });
        System.setProperty(CONFIG_PROPERTY, config.toString());
        // The JDK caches the previous test's KDC address.
        Class.forName("sun.security.krb5.Config").getMethod("refresh").invoke(null);
    }

    public void addPrincipals(Path keytab, List<String> principals) throws Exception {
        // Tests pass an empty file, which kadmin rejects as a corrupt keytab.
        Files.deleteIfExists(keytab);
        for (String principal : principals) {
            run("kadmin.local", "addprinc", "-randkey", principal);
            run("kadmin.local", "ktadd", "-k", keytab.toString(), principal);
        }
    }

    public void stop() throws InterruptedException {
        System.clearProperty(CONFIG_PROPERTY);
        if (process != null) process.destroyForcibly().waitFor();
    }

    private void run(String... command) throws Exception {
        if (launch(command).waitFor() != 0) throw new IOException(command[0] + " failed: " + Files.readString(log));
    }

    private Process launch(String... command) throws IOException {
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
        builder.redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()));
        // An ordinary user's PATH often lacks /usr/sbin.
        Path installed = Path.of("/usr/sbin", command[0]);
        if (Files.isExecutable(installed)) builder.command().set(0, installed.toString());
        builder.environment().put("KRB5_CONFIG", config.toString());
        builder.environment().put("KRB5_KDC_PROFILE", config.toString());
        try {
            return builder.start();
        } catch (IOException e) {
            throw new IOException("Kerberos tests need the packages krb5-kdc and krb5-admin-server", e);
        }
    }
}

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Base64;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * Asks the trust manager that Apache Kafka uses about chains of certificates.
 *
 * <p>Each line of the file has the trusted certificates, a blank, and those that are sent, in Base64 with commas. For
 * each, it prints the verdict on a client, a tab, and the verdict on a server: "admitted", or the reason.
 */
public final class ValidateChains {
    private ValidateChains() {}

    public static void main(String[] args) throws Exception {
        try (BufferedReader lines = Files.newBufferedReader(Path.of(args[0]))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                String[] parts = line.split(" ");
                System.out.println(verdict(parts[0], parts[1], true) + "\t" + verdict(parts[0], parts[1], false));
            }
        }
    }

    private static X509TrustManager trusting(X509Certificate[] trusted) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (int i = 0; i < trusted.length; i++) {
            store.setCertificateEntry("trusted" + i, trusted[i]);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    private static String verdict(String trusted, String sent, boolean isClient) throws Exception {
        try {
            X509TrustManager manager = trusting(read(trusted));
            // TLS 1.3 passes "UNKNOWN" for the key exchange.
            if (isClient) {
                manager.checkClientTrusted(read(sent), "UNKNOWN");
            } else {
                manager.checkServerTrusted(read(sent), "UNKNOWN");
            }
            return "admitted";
        } catch (CertificateException | RuntimeException e) {
            return e.toString().replaceAll("\\s+", " ");
        }
    }

    private static X509Certificate[] read(String list) throws CertificateException {
        String[] texts = list.split(",");
        X509Certificate[] certificates = new X509Certificate[texts.length];
        for (int i = 0; i < texts.length; i++) {
            ByteArrayInputStream der = new ByteArrayInputStream(Base64.getDecoder().decode(texts[i]));
            certificates[i] = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der);
        }
        return certificates;
    }
}

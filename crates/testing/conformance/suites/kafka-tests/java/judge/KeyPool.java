package judge;

import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.security.interfaces.RSAKey;
import java.util.ArrayList;
import java.util.List;

/**
 * Reuses RSA keys across tests, because a TLS test generates about eight and each is expensive. The keys within one
 * test are still distinct.
 */
public final class KeyPool extends KeyPairGeneratorSpi {
    private static final List<KeyPair> FREE = new ArrayList<>();
    private static final List<KeyPair> USED = new ArrayList<>();

    private int bits = 2048;

    static void install() {
        Provider provider = new Provider("KeyPool", "1", "Reuses RSA keys across tests") { };
        provider.put("KeyPairGenerator.RSA", KeyPool.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    static synchronized void releaseAll() {
        FREE.addAll(USED);
        USED.clear();
    }

    @Override
    public void initialize(int bits, SecureRandom random) {
        this.bits = bits;
    }

    @Override
    public KeyPair generateKeyPair() {
        synchronized (KeyPool.class) {
            KeyPair pair = FREE.stream().filter(free -> ((RSAKey) free.getPublic()).getModulus().bitLength() == bits)
                .findFirst().orElseGet(this::generate);
            FREE.remove(pair);
            USED.add(pair);
            return pair;
        }
    }

    private KeyPair generate() {
        try {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA", "SunRsaSign");
            generator.initialize(bits);
            return generator.generateKeyPair();
        } catch (GeneralSecurityException e) {
            throw new IllegalStateException(e);
        }
    }
}

#!/bin/sh
# Makes the stores of this directory with keytool (Java 17), OpenSSL 3 and Bouncy Castle. All are valid for a century.
#
#   ca        a CA: self-signed, and marked as a CA
#   one       a node's certificate from that CA, for one.example, *.kafka.example and 127.0.0.1
#   app       a client's certificate: self-signed, as `keytool -genkeypair` makes it, and so no CA
#   old       version 1, from that CA, for old.example in the CN
#   marked    from that CA, and marked as a CA itself
#   expired   from that CA, in the year 2000
#   late      self-signed, in the year 2000
#   admin     signed by `app`, which has no right to
#
# The password of the stores is `store-secret`, that of the keys in `one.jks` and `one-encrypted*.pem` is `key-secret`.
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.jks ./*.p12 ./*.jceks
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for_a_century="-startdate 2020/01/01 -validity 36500"
tool() { keytool "$@" -storepass store-secret 2>/dev/null; }
pair() { # name, subject, further options
    name=$1 subject=$2
    shift 2
    tool -genkeypair -keystore "$work/$name.p12" -alias "$name" -dname "$subject" -keyalg EC -groupname secp256r1 \
        $for_a_century "$@"
    tool -exportcert -rfc -keystore "$work/$name.p12" -alias "$name" > "$work/$name.pem"
    openssl pkcs12 -in "$work/$name.p12" -passin pass:store-secret -nocerts -nodes 2>/dev/null |
        openssl pkcs8 -topk8 -nocrypt -out "$work/$name.key"
}

pair ca "CN=Test CA,O=Milena" -ext bc:c
pair app "CN=app,OU=Sales,O=Milena,C=DE"
pair one "CN=one.example,O=Milena"
tool -certreq -keystore "$work/one.p12" -alias one |
    tool -gencert -rfc -keystore "$work/ca.p12" -alias ca $for_a_century \
        -ext san=dns:one.example,dns:*.kafka.example,ip:127.0.0.1 > "$work/one-signed.pem"
cat "$work/one-signed.pem" "$work/ca.pem" > "$work/chain.pem"
tool -importcert -noprompt -keystore "$work/one.p12" -alias one -file "$work/chain.pem"

# PEM: a key store, the same with an encrypted key, and a trust store.
cat "$work/one.key" "$work/chain.pem" > one.pem
lock() { # name, cipher
    name=$1
    shift
    openssl pkcs8 -topk8 -in "$work/one.key" -passout pass:key-secret "$@" > "one-encrypted-$name.pem"
    cat "$work/chain.pem" >> "one-encrypted-$name.pem"
}
lock aes -v2 aes-256-cbc
lock des -v2 des3
lock old -v1 PBE-SHA1-3DES
cat "$work/ca.pem" "$work/app.pem" > trust.pem
cat "$work/app.key" "$work/app.pem" > app.pem

# JKS, where the key has a password of its own.
tool -importkeystore -srckeystore "$work/one.p12" -srcstorepass store-secret -destkeystore one.jks -deststoretype JKS \
    -deststorepass store-secret -srcalias one -destkeypass key-secret
for store in jks p12; do
    type=JKS
    [ $store = jks ] || type=PKCS12
    tool -importcert -noprompt -keystore trust.$store -storetype $type -alias ca -file "$work/ca.pem"
    tool -importcert -noprompt -keystore trust.$store -storetype $type -alias app -file "$work/app.pem"
done

# PKCS#12, as Java 17, Java 8 and OpenSSL write it.
cp "$work/one.p12" one.p12
tool -J-Dkeystore.pkcs12.legacy -importkeystore -srckeystore one.p12 -srcstorepass store-secret \
    -destkeystore one-java8.p12 -deststoretype PKCS12
tool -J-Dkeystore.pkcs12.legacy -importkeystore -srckeystore trust.p12 -srcstorepass store-secret \
    -destkeystore trust-java8.p12 -deststoretype PKCS12
openssl pkcs12 -export -in one.pem -name one -passout pass:store-secret -out one-openssl.p12
openssl pkcs12 -export -nokeys -in trust.pem -passout pass:store-secret -out trust-openssl.p12

# Version 1, as OpenSSL makes it without extensions.
cat > "$work/ca.conf" <<END
[ca]
default_ca = ours
[ours]
database = $work/index
unique_subject = no
new_certs_dir = $work
rand_serial = yes
default_md = sha256
policy = any
[any]
organizationName = optional
commonName = supplied
END
: > "$work/index"
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout "$work/old.key" \
    -subj "/O=Milena/CN=old.example" -out "$work/old.csr" 2>/dev/null
openssl ca -batch -notext -config "$work/ca.conf" -cert "$work/ca.pem" -keyfile "$work/ca.key" -in "$work/old.csr" \
    -startdate 20200101000000Z -enddate 21190101000000Z -out "$work/old.pem" 2>/dev/null
cat "$work/old.key" "$work/old.pem" > old.pem

# Certificates to be judged.
signed() { # name, issuer, options
    name=$1 issuer=$2
    shift 2
    pair "$name" "CN=$name,O=Milena"
    tool -certreq -keystore "$work/$name.p12" -alias "$name" |
        tool -gencert -rfc -keystore "$work/$issuer.p12" -alias "$issuer" "$@" > "$work/$name.pem"
    cat "$work/$name.key" "$work/$name.pem" > "$name.pem"
}
signed marked ca $for_a_century -ext bc:c
signed expired ca -startdate 2000/01/01 -validity 365
signed admin app $for_a_century
cat "$work/app.pem" >> admin.pem
pair late "CN=late,O=Milena" -startdate 2000/01/01 -validity 365
cat "$work/late.key" "$work/late.pem" > late.pem
cat "$work/ca.pem" "$work/app.pem" "$work/late.pem" > trust.pem

# RSA, and a signature with SHA-1, from another CA.
cat >> "$work/ca.conf" <<END
[req]
distinguished_name = any
[is_ca]
basicConstraints = critical,CA:true
[is_node]
subjectAltName = DNS:one.example
END
openssl req -x509 -new -newkey rsa:2048 -nodes -keyout "$work/rsa-ca.key" -subj "/CN=RSA CA" -config "$work/ca.conf" \
    -extensions is_ca -days 36500 -out "$work/rsa-ca.pem" 2>/dev/null
sign() { # name, extensions, options
    name=$1 extensions=$2
    shift 2
    openssl ca -batch -notext -config "$work/ca.conf" -cert "$work/rsa-ca.pem" -keyfile "$work/rsa-ca.key" \
        -startdate 20200101000000Z -enddate 21190101000000Z -extensions "$extensions" -out "$work/$name.pem" "$@" 2>/dev/null
}
sign rsa-ca-again is_ca -ss_cert "$work/rsa-ca.pem"
cp "$work/rsa-ca-again.pem" rsa-ca.pem
openssl req -new -newkey rsa:2048 -nodes -keyout "$work/rsa.key" -subj "/CN=one.example" -config "$work/ca.conf" \
    -out "$work/rsa.csr" 2>/dev/null
sign rsa is_node -md sha256 -in "$work/rsa.csr"
sign sha-1 is_node -md sha1 -in "$work/rsa.csr"
for name in rsa sha-1; do
    cat "$work/rsa.key" "$work/$name.pem" > $name.pem
done

# Keys that cannot be used.
weak() { # name, options
    name=$1
    shift
    tool -genkeypair -keystore "$work/$name.p12" -alias "$name" -dname "CN=$name" -startdate 2020/01/01 -validity 36500 "$@"
    openssl pkcs12 -in "$work/$name.p12" -passin pass:store-secret -nodes -out "$name.pem" 2>/dev/null
}
weak rsa-1024 -keyalg RSA -keysize 1024
weak dsa -keyalg DSA -keysize 2048
weak p-521 -keyalg EC -groupname secp521r1

# Small and without a password, for the fuzzer.
openssl pkcs12 -export -in old.pem -keypbe NONE -certpbe NONE -nomac -passout pass: -out open.p12

# Keys as cert-manager writes them.
openssl rsa -in rsa.pem -traditional -out rsa-pkcs1.key
openssl ec -in one.pem -out one-sec1.key

# Old ciphers, and an empty password.
for cipher in md5:PBE-MD5-DES rc4:PBE-SHA1-RC4-128; do
    openssl pkcs8 -topk8 -in one.pem -passout pass:key-secret -v1 "${cipher#*:}" -provider default -provider legacy |
        cat - "$work/chain.pem" > "one-encrypted-${cipher%:*}.pem"
done
tool -J-Djdk.jceks.iterationCount=10000 -importkeystore -srckeystore one.p12 -srcstorepass store-secret \
    -destkeystore one.jceks -deststoretype JCEKS
openssl pkcs12 -export -in one.pem -name one -passout pass: -out one-empty.p12

# Bouncy Castle writes BER, and an empty password in another way. BCPROV is the path of its jar in
# version 1.46: later ones write the same with fifty times the rounds, which takes a test many seconds.
jshell -s --class-path "$BCPROV" - <<END
import java.security.KeyStore;
char[] secret = "store-secret".toCharArray();
KeyStore one = KeyStore.getInstance(new File("one.p12"), secret);
for (String name : List.of("one-bc", "one-bc-empty")) {
    char[] password = name.endsWith("empty") ? new char[0] : secret;
    KeyStore store = KeyStore.getInstance("PKCS12", new org.bouncycastle.jce.provider.BouncyCastleProvider());
    store.load(null, null);
    store.setKeyEntry("one", one.getKey("one", secret), password, one.getCertificateChain("one"));
    try (OutputStream out = new FileOutputStream(name + ".p12")) { store.store(out, password); }
}
END

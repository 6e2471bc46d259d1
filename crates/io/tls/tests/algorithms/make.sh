#!/bin/sh
# Makes the certificates of this directory with OpenSSL 3, so that their signatures are not from Milena's libraries.
#
#   ca-CA.pem       a CA with that kind of key
#   CA-HOW.pem      a certificate for `app.key` that it has signed in that way
#   key-KIND.pem    a key of that kind, and its certificate from the CA with P-256
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.key
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cat > "$work/conf" <<END
[ca]
default_ca = ours
[ours]
database = $work/index
unique_subject = no
new_certs_dir = $work
rand_serial = yes
default_md = sha256
default_startdate = 20200101000000Z
default_enddate = 21190101000000Z
policy = any
[any]
commonName = supplied
[is_ca]
basicConstraints = critical,CA:true
END
: > "$work/index"

request() { # name, CN, options of the key
    name=$1 cn=$2
    shift 2
    openssl genpkey -quiet -out "$work/$name.key" -algorithm "$@"
    openssl req -new -key "$work/$name.key" -subj "/CN=$cn" -out "$work/$name.csr"
}
sign() { openssl ca -batch -notext -config "$work/conf" "$@" 2>/dev/null; }
authority() { # name, options of the key
    ca=$1
    shift
    request "$ca" "$ca" "$@"
    sign -selfsign -keyfile "$work/$ca.key" -in "$work/$ca.csr" -extensions is_ca -out "ca-$ca.pem"
}
signed() { # CA, how, options
    ca=$1 how=$2
    shift 2
    sign -cert "ca-$ca.pem" -keyfile "$work/$ca.key" -in "$work/app.csr" -out "$ca-$how.pem" "$@"
}
pss() { # how, options
    how=$1
    shift
    signed rsa "pss-$how" -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max "$@"
}
store() { # kind, options of the key
    kind=$1
    shift
    request own kafka.1 "$@"
    { cat "$work/own.key"; sign -cert ca-p256.pem -keyfile "$work/p256.key" -in "$work/own.csr"; } > "key-$kind.pem"
}

request app kafka.1 EC -pkeyopt ec_paramgen_curve:P-256
cp "$work/app.key" .
for bits in 256 384 521; do
    authority p$bits EC -pkeyopt ec_paramgen_curve:P-$bits
    signed p$bits sha512 -md sha512
done
signed p256 sha224 -md sha224
signed p521 sha256 -md sha256
signed p521 sha384 -md sha384
authority ed448 ED448
signed ed448 pure

authority rsa RSA
signed rsa sha256
for hash in sha1 sha256 sha384 sha512; do
    pss $hash -md $hash
done
pss 32 -sigopt rsa_pss_saltlen:32
pss mixed -sigopt rsa_mgf1_md:sha512

store p521 EC -pkeyopt ec_paramgen_curve:P-521
store pss RSA-PSS
store pss-sha384 RSA-PSS -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384
store rsa-2560 RSA -pkeyopt rsa_keygen_bits:2560

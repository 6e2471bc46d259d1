#!/bin/sh
# Makes the files of this directory with OpenSSL 3. All are valid for a century.
#
#   ca.pem            a CA with RSA
#   good.pem          a key and its certificate from that CA
#   revoked.pem       the same, but revoked
#   version-1.pem     its list, as `openssl ca -gencrl` writes it without options
#   version-2.pem     with a number, the id of the key, and a reason
#   sha-1.pem         with a weak signature
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cat > "$work/ca.conf" <<END
[ca]
default_ca = ours
[ours]
database = $work/index
new_certs_dir = $work
certificate = ca.pem
private_key = $work/ca.key
rand_serial = yes
default_md = sha256
default_crl_days = 36500
policy = any
[any]
commonName = supplied
[is_ca]
basicConstraints = critical,CA:true
keyUsage = keyCertSign,cRLSign
[of_list]
authorityKeyIdentifier = keyid,issuer:always
END
: > "$work/index"
ca() { openssl ca -batch -notext -config "$work/ca.conf" "$@" 2>/dev/null; }
sign() { ca -startdate 20200101000000Z -enddate 21190101000000Z "$@"; }

openssl req -new -newkey rsa:2048 -nodes -keyout "$work/ca.key" -subj "/CN=List CA" -out "$work/ca.csr" 2>/dev/null
sign -selfsign -extensions is_ca -in "$work/ca.csr" -out ca.pem
for name in good revoked; do
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $name.pem -subj "/CN=$name" \
        -out "$work/$name.csr" 2>/dev/null
    sign -in "$work/$name.csr" >> $name.pem
done

cp "$work/index" "$work/before"
ca -revoke revoked.pem
ca -gencrl -out version-1.pem
ca -gencrl -md sha1 -out sha-1.pem

cp "$work/before" "$work/index"
echo 1000 > "$work/number"
sed -i "s|^policy|crlnumber = $work/number\npolicy|" "$work/ca.conf"
ca -revoke revoked.pem -crl_reason keyCompromise
ca -gencrl -crlexts of_list -out version-2.pem

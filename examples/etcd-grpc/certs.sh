#!/bin/sh
# Creates a CA, a server certificate for 127.0.0.1 and a client certificate, in certs/ next to this script.
set -eu
mkdir -p "$(dirname "$0")/certs"
cd "$(dirname "$0")/certs"

new() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 \
        -subj "/CN=$name" -keyout "$name.key" -out "$name.pem" "$@"
}

new ca
for leaf in server client; do
    new "$leaf" -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
done

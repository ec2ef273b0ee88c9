# The certificates that the operator makes: of the cluster with its node and the operator, and of a client.
for ca in cluster clients; do
    openssl req -new -x509 -nodes -newkey rsa:2048 -keyout $ca-ca.key -out $ca-ca.crt -days 365 -subj "/O=io.strimzi/CN=$ca-ca"
done
make() {
    openssl req -new -newkey rsa:2048 -nodes -keyout "$1.key" -out "$1.csr" -subj "$3"
    printf 'subjectAltName=DNS:shop-all-0.shop-kafka-brokers.apps.svc,DNS:localhost,IP:127.0.0.1\n' >"$1.ext"
    openssl x509 -req -CA "$2-ca.crt" -CAkey "$2-ca.key" -CAcreateserial -in "$1.csr" -out "$1.crt" -days 365 -extfile "$1.ext"
}
make shop-all-0 cluster /O=io.strimzi/CN=shop-kafka
make operator cluster /O=io.strimzi/CN=cluster-operator
make client clients /CN=alice

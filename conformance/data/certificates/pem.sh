# PEM files with a key that is encrypted as Java 8 and 11 can read it, and with alternative names.
openssl req -new -x509 -nodes -newkey rsa:2048 -keyout ca.key -out ca.pem -days 365 -subj /CN=ca
for who in server client; do
    openssl req -new -newkey rsa:2048 -nodes -keyout $who.key -out $who.csr \
        -subj /CN=$([ $who = server ] && echo localhost || echo alice)
    printf 'subjectAltName=DNS:localhost,IP:127.0.0.1\n' >$who.ext
    openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -in $who.csr -out $who.crt -days 365 -extfile $who.ext
    openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in $who.key -passout pass:secret-1 >$who.pem
    cat $who.crt >>$who.pem
    cat >$who.properties <<P
ssl.keystore.type=PEM
ssl.keystore.location=$PWD/$who.pem
ssl.key.password=secret-1
ssl.truststore.type=PEM
ssl.truststore.location=$PWD/ca.pem
P
done

# With openssl alone: an authority whose certificate has version 1, and stores in PKCS12 for Java.
openssl genrsa -out ca.key 2048
openssl req -new -key ca.key -subj "/C=DE/O=Example, Inc./CN=ca" -out ca.csr
openssl x509 -req -in ca.csr -signkey ca.key -days 365 -out ca.pem
keytool -importcert -alias ca -file ca.pem -keystore truststore.p12 -storetype PKCS12 -storepass trust-1 -noprompt
for who in server client; do
    openssl req -new -newkey rsa:2048 -nodes -keyout $who.key -out $who.csr \
        -subj "/O=Example, Inc./CN=$([ $who = server ] && echo localhost || echo alice)"
    openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -in $who.csr -out $who.crt -days 365
    openssl pkcs12 -export -in $who.crt -inkey $who.key -name $who -CAfile ca.pem -caname ca -out $who.p12 -passout pass:secret-1
    cat >$who.properties <<P
ssl.keystore.type=PKCS12
ssl.keystore.location=$PWD/$who.p12
ssl.keystore.password=secret-1
ssl.truststore.type=PKCS12
ssl.truststore.location=$PWD/truststore.p12
ssl.truststore.password=trust-1
P
done

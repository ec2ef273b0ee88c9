# As Kafka's documentation did it until 2.5: keytool creates the key, and openssl signs without an extension file. So the
# certificates have version 1, and no alternative names.
for who in server client; do
    keytool -keystore $who.jks -storetype JKS -alias localhost -validity 365 -genkey -keyalg RSA \
        -dname CN=$([ $who = server ] && echo localhost || echo alice) -storepass secret-1 -keypass secret-1
done
openssl req -new -x509 -keyout ca-key -out ca-cert -days 365 -subj /CN=ca -passout pass:secret-1
for who in server client; do
    keytool -keystore $who.truststore.jks -alias CARoot -import -file ca-cert -storepass secret-1 -noprompt
    keytool -keystore $who.jks -alias localhost -certreq -file cert-file -storepass secret-1
    openssl x509 -req -CA ca-cert -CAkey ca-key -in cert-file -out cert-signed -days 365 -CAcreateserial -passin pass:secret-1
    keytool -keystore $who.jks -alias CARoot -import -file ca-cert -storepass secret-1 -noprompt
    keytool -keystore $who.jks -alias localhost -import -file cert-signed -storepass secret-1 -noprompt
    cat >$who.properties <<P
ssl.keystore.location=$PWD/$who.jks
ssl.keystore.password=secret-1
ssl.key.password=secret-1
ssl.truststore.location=$PWD/$who.truststore.jks
ssl.truststore.password=secret-1
P
done
cp ca-cert ca.pem
keytool -importkeystore -srckeystore client.jks -srcstorepass secret-1 -srcalias localhost -destkeystore client.p12 \
    -deststoretype PKCS12 -deststorepass secret-1 -noprompt
openssl pkcs12 -in client.p12 -passin pass:secret-1 -nodes -nocerts -out client.key
openssl pkcs12 -in client.p12 -passin pass:secret-1 -nokeys -clcerts -out client.crt

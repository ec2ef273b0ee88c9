# Without an authority: each side trusts the certificate of the other one, which keytool made.
for who in server client; do
    keytool -genkeypair -keystore $who.jks -alias $who -validity 365 -keyalg RSA -storepass secret-1 \
        -dname CN=$([ $who = server ] && echo localhost || echo alice) -ext SAN=dns:localhost
    keytool -exportcert -rfc -keystore $who.jks -alias $who -storepass secret-1 -file $who.crt
done
for pair in "server client" "client server"; do
    set -- $pair
    keytool -importcert -noprompt -keystore $1.truststore.jks -alias $2 -file $2.crt -storepass secret-1
    # Nodes also connect to each other.
    keytool -importcert -noprompt -keystore $1.truststore.jks -alias own -file $1.crt -storepass secret-1
    cat >$1.properties <<P
ssl.keystore.location=$PWD/$1.jks
ssl.keystore.password=secret-1
ssl.truststore.location=$PWD/$1.truststore.jks
ssl.truststore.password=secret-1
P
done
cp server.crt ca.pem
openssl pkcs12 -in client.jks -passin pass:secret-1 -nodes -nocerts -out client.key

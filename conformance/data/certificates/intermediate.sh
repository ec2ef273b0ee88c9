# An authority in between, which only the servers and clients send, and elliptic curves.
curve="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -new -x509 $curve -keyout ca.key -out ca.pem -days 365 -subj /CN=root
openssl req -new $curve -keyout between.key -out between.csr -subj /CN=between
printf 'basicConstraints=critical,CA:TRUE,pathlen:0\n' >between.ext
openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -in between.csr -out between.pem -days 365 -extfile between.ext
for who in server client; do
    openssl req -new $curve -keyout $who.key -out $who.csr -subj /CN=$([ $who = server ] && echo localhost || echo alice)
    printf 'subjectAltName=DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n' >$who.ext
    openssl x509 -req -CA between.pem -CAkey between.key -CAcreateserial -in $who.csr -out own.pem -days 365 -extfile $who.ext
    cat own.pem between.pem >$who.crt
    openssl pkcs12 -export -in $who.crt -inkey $who.key -name $who -out $who.p12 -passout pass:secret-1
    cat >$who.properties <<P
ssl.keystore.location=$PWD/$who.p12
ssl.keystore.password=secret-1
ssl.truststore.type=PEM
ssl.truststore.location=$PWD/ca.pem
P
done

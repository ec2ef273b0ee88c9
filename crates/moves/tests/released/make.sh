#!/bin/sh
# Writes the backups that tests/moves/released.rs restores: make.sh BINARY NEW_DIRECTORY FREE_PORT
set -eu
kalda=$1 out=$(realpath -m "$2") address=127.0.0.1:$3
home=$(mktemp -d)
CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qg "$kalda" start --override "listeners=PLAINTEXT://$address" --override "log.dirs=$home/data" \
  --override metrics.listener= --override offsets.topic.num.partitions=1 --override log.retention.ms=-1 >"$home/log" 2>&1 &
trap 'kill $!; wait; rm -r "$home"' EXIT
run() { "$kalda" "$@" --bootstrap-server "$address"; }
save() {
  run backup --to "file://$out/plain"
  run backup --to "file://$out/encrypted" --key-file "$home/key"
}
mkdir "$out"
printf kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk >"$home/key"

run topics --create --topic orders
run topics --create --topic payments
run topics --create --topic table --config cleanup.policy=compact
run configs --alter --entity-type brokers --entity-default --add-config max.connections=999
for codec in none gzip snappy lz4 zstd; do echo $codec | kcat -P -b "$address" -t orders -z $codec -H origin=kcat; done
printf 'a:one\nb:two\n' | kcat -P -b "$address" -t table -K :
echo paid-1 | kcat -P -b "$address" -t payments -X transactional.id=payer
save
echo later | kcat -P -b "$address" -t orders
echo a: | kcat -P -b "$address" -t table -K : -Z
echo paid-2 | kcat -P -b "$address" -t payments -X transactional.id=payer
run consumer-groups --group readers --topic orders --reset-offsets --to-offset 3 --execute
save

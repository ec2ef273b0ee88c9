#!/bin/sh
# Writes the log directory and the object store that tests/store.rs opens: make_store.sh BINARY NEW_DIRECTORY FREE_PORT
set -eu
kalda=$1 out=$(realpath -m "$2") address=127.0.0.1:$3
mkdir "$out" "$out/store"
set -- "listeners=PLAINTEXT://$address" "log.dirs=$out/data" metrics.listener= log.retention.ms=-1 \
  remote.log.storage.system.enable=true "rsm.config.storage.url=file://$out/store" remote.log.manager.task.interval.ms=200 \
  rlmm.config.remote.log.metadata.topic.num.partitions=1 log.retention.check.interval.ms=200 log.initial.task.delay.ms=0 \
  log.segment.delete.delay.ms=0
# shellcheck disable=SC2046
"$kalda" start $(printf -- '--override %s ' "$@") >/dev/null 2>&1 &
trap 'kill $!; wait; rm -f "$out/data/.lock" "$out"/data/*reserve* "$out"/data/.*reserve*' EXIT
run() { "$kalda" "$@" --bootstrap-server "$address"; }

run topics --create --topic tiered --config remote.storage.enable=true --config internal.segment.bytes=100 --config local.retention.bytes=1
run topics --create --topic diskless --config diskless.enable=true
for value in a b c d; do
  for topic in tiered diskless; do echo $value | kcat -P -b "$address" -t $topic; done
done
until run get-offsets --topic tiered --time earliest-local | grep -q ':3$'; do sleep 0.2; done

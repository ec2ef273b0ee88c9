#!/usr/bin/env bash
# Writes the archive of a release that archives.rs opens: make_release.sh BINARY ARCHIVE. Needs kcat, and the port 19092.
set -euo pipefail
kalda=$(realpath "$1") archive=$(realpath -m "$2") address=127.0.0.1:19092 home=$(mktemp -d) node=
trap '[ -z "$node" ] || kill -9 $node; rm -rf "$home"' EXIT
[ -z "$(ss -Hltn sport = :19092)" ] || { echo "The port 19092 is in use." >&2; exit 1; }
cd "$home"
mkdir store tables
export XDG_CONFIG_HOME=$home/config
# The metadata of a table has absolute paths. This one stays valid for a node that runs in the unpacked archive.
cat >server.properties <<EOF
log.dirs=data
rsm.config.storage.url=file:///proc/self/cwd/store
iceberg.store.url=file:///proc/self/cwd/tables
metrics.listener=
schema.registry.listener=127.0.0.1:0
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=200
rlmm.config.remote.log.metadata.topic.num.partitions=1
offsets.topic.num.partitions=1
share.coordinator.state.topic.num.partitions=1
deleted.topic.retention.ms=3153600000000
offsets.retention.minutes=2147483647
group.initial.rebalance.delay.ms=0
log.retention.ms=-1
log.retention.check.interval.ms=200
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=0
log.index.size.max.bytes=4096
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
EOF

kalda() { "$kalda" "$@"; }
await() {
  for _ in $(seq 300); do "$@" && return; sleep 0.2; done
  echo "never true: $*" >&2
  exit 1
}
start() {
  "$kalda" start server.properties --override "listeners=PLAINTEXT://$address" &
  node=$!
  await kalda topic list -b "$address"
}
produce() { for value in "${@:2}"; do echo "$value" | kalda produce "$1"; done; }
has_left_the_disk() { [ "$(kalda get-offsets --bootstrap-server "$address" --topic tiered --time earliest-local)" = tiered:0:3 ]; }
has_rows() { grep -rqs "\"total-records\": *\"$2\"" tables/kalda/"$1"*/metadata; }
# A record with a new schema, in a commit of its own: TABLE ROWS_AFTERWARDS FILE_TYPE SCHEMA VALUE...
add() {
  echo "$4" >"schema.$3"
  printf '%s\n' "${@:5}" | kalda produce "$1" --schema-file "schema.$3"
  rm "schema.$3"
  await has_rows "$1" "$2"
}
# Frequent syncs open the journal. Its first checkpoint follows 30 s later.
is_journaled() {
  seq -f marker-%g 300 | kcat -b "$address" -P -t busy -X batch.num.messages=1 -X max.in.flight=1
  grep -qs marker-300 data/kalda-journal-*
}

start
kalda profile create old -b "$address" -X client.id=of-the-profile
export KALDA_PROFILE=old
kalda topic create tiered -c remote.storage.enable=true -c internal.segment.bytes=100 -c local.retention.bytes=1
kalda topic create diskless -c diskless.enable=true
kalda topic create plain journaled busy -c max.message.bytes=2000000
for topic in tiered diskless plain; do produce $topic a b c d; done
await has_left_the_disk
kalda consume plain -G billing -c 2
echo secret | kalda user create alice --password-file /dev/stdin
kalda acl allow alice read -t plain

for table in values renames kinds; do
  kalda topic create $table -c iceberg.mode=schema -c iceberg.commit.ms=100
  kalda schema compatibility $table-value NONE
done
add values 2 avsc '{"type":"record","name":"Order","fields":[{"name":"flag","type":"boolean"},{"name":"count","type":"int"},
  {"name":"ratio","type":"float"},{"name":"text","type":["null","string"]},{"name":"raw","type":"bytes"},
  {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]}},
  {"name":"cents","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
  {"name":"huge","type":{"type":"bytes","logicalType":"decimal","precision":38,"scale":9}},
  {"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"time","type":{"type":"int","logicalType":"time-millis"}},
  {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
  {"name":"lines","type":["null",{"type":"array","items":{"type":"record","name":"Line","fields":[{"name":"sku","type":"string"}]}}]},
  {"name":"grid","type":{"type":"array","items":{"type":"array","items":"long"}}},
  {"name":"labels","type":{"type":"map","values":["null","long"]}}]}' \
  '{"flag":true,"count":-2147483648,"ratio":1.5,"text":"消息","raw":"0xff00","state":"PAID","cents":"-0.01","huge":"-1.5","day":"1969-02-28","time":86399999,"at":"1601-01-02T03:04:05.006Z","lines":[{"sku":"a"}],"grid":[[1],[],[2,3]],"labels":{"b":1}}' \
  '{"flag":false,"count":7,"ratio":-0.25,"text":null,"raw":"","state":"NEW","cents":"9999999.99","huge":"0.000000001","day":"9999-02-28","time":0,"at":"2026-01-02T03:04:05.006Z","lines":null,"grid":[],"labels":{"a":null}}'
add values 3 proto 'syntax = "proto3"; message M { uint64 big = 1; repeated sint32 list = 2; M self = 3; optional string note = 4; }' \
  '{"big":18446744073709551615,"list":[-1,2],"self":{"note":"x"}}'
add values 4 json '{"type":"object","properties":{"id":{"type":"integer"},"free":{},"when":{"type":"string","format":"date-time"},
  "numbers":{"type":"array","items":{"type":"number"}}}}' '{"id":7,"free":{"a":[1]},"when":"2026-03-01T12:00:00Z","numbers":[1,2.5]}'
add renames 1 proto 'syntax = "proto3"; message M { optional string phone = 1; optional string email = 2; optional string city = 3; }' '{}'
add renames 2 avsc '{"type":"record","name":"R","fields":[
  {"name":"pay","type":["null",{"type":"record","name":"Card","fields":[{"name":"id","type":"int"}]}]},
  {"name":"all","type":{"type":"array","items":"Card"}},{"name":"a","type":"int"}]}' '{"pay":null,"all":[],"a":0}'
add kinds 1 json '{"properties":{"old":{"enum":["A"]}}}' '{"old":"A"}'
add kinds 2 avsc '{"type":"record","name":"R","fields":[{"name":"u","type":["int","string"]}]}' '{"u":1}'
add kinds 3 proto 'syntax = "proto3"; message M { optional string first = 1; }' '{"first":"x"}'

# Of this queue's jobs, one is done, one has failed, one waits until the year 2200, one has had an attempt, and one is new.
work() { kalda console-share-consumer --bootstrap-server "$address" --group jobs --topic jobs --max-messages 1 "$@"; }
kalda queue create jobs --pauses 10s -c kalda.share.deliver.at.enable=true
produce jobs done && work
produce jobs failed && work --reject
echo waiting | kalda produce jobs -H kalda.deliver-at=7258118400000
produce jobs tried && work --release
produce jobs new

kalda topic create gone -c max.message.bytes=3000000
produce gone a b c d
kalda consume gone -G audit -c 3
kalda topic delete gone

kalda topic create people -c iceberg.mode=schema -c iceberg.rows=latest -c iceberg.commit.ms=100
echo '{"properties":{"city":{"type":"string"}}}' >city.json
move() { printf '%s\n' "${@:2}" | kalda produce people -K : --schema-file city.json && await has_rows people "$1"; }
move 5 ann:'{"city":"Oslo"}' bob:'{"city":"Rome"}' eve:'{"city":"Secret"}' kim:'{"city":"Lima"}' lee:'{"city":"Bern"}'

kalda backup --to "file://$home/backups"
kalda topic erase people --key eve --yes
move 5 ann:'{"city":"Kyiv"}'
await grep -rqs '"total-position-deletes": *"1"' tables/kalda/people/metadata
rm city.json
kill $node
wait $node

start
produce journaled a b
await is_journaled
produce journaled c d
kill -9 $node
wait $node || node=
rm -f data/.lock data/*reserve* data/.*reserve*
tar --create --gzip --sort=name --owner=0 --group=0 --numeric-owner --file "$archive" -- *

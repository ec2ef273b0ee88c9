#!/bin/sh
# Mounts the disk of ./cloud_disk.c on ./disk until the input ends, as it also does when the benchmark is interrupted.
# Usage: device.sh FILE_SYSTEM MIB LATENCY_MS WRITES_PER_S MIB_PER_S
set -eu
trap '' INT
file_system=$1
shift
mkdir fuse disk
cc -O2 -o cloud_disk cloud_disk.c
{ nice -n -15 ./cloud_disk fuse "$@" 1 1 </dev/null & } | read -r _
undo='umount --lazy fuse'
trap 'set +e; eval "$undo"' EXIT

# Without direct I/O, the file would be a second page cache.
loop=$(losetup --find --show --direct-io=on fuse/disk)
cache=/sys/block/${loop#/dev/}/queue/write_cache
undo="echo write back >$cache; losetup --detach $loop; $undo"
echo write through >"$cache"
# The page cache takes at most two seconds of writes, so that Kafka must write too. This needs Linux 6.2.
# https://docs.kernel.org/admin-guide/abi-testing.html#abi-sys-class-bdi-bdi-max-bytes
bdi=/sys/block/${loop#/dev/}/bdi
undo="echo 0 >$bdi/strict_limit; echo 100 >$bdi/max_ratio; $undo"
echo $((256 << 20)) >"$bdi/max_bytes"
echo 1 >"$bdi/strict_limit"
case $file_system in
xfs) mkfs.xfs -q -K "$loop" ;;
*) mkfs.ext4 -q -E nodiscard,lazy_itable_init=0 "$loop" ;;
esac >&2
mount "$loop" disk
undo="umount --lazy disk; $undo"
echo mounted
cat >/dev/null

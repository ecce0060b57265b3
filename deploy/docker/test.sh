#!/usr/bin/env bash
# test.sh IMAGE COMPAT_IMAGE checks both image variants with the data and the commands of an
# upstream NSQ deployment. The containers have no network except loopback.
set -euo pipefail
cd "$(dirname "$0")/../.."
source deploy/lib.sh
image=$1 compat=$2 name=nsqraft-image-$$
work=$(mktemp -d)
trap 'docker rm --force "$name" "$name-archiver" >/dev/null 2>&1; docker volume rm --force "$name" "$name-empty" >/dev/null; rm -rf "$work"' EXIT

CGO_ENABLED=0 go build -C interop -trimpath -o "$work/upstream/" github.com/nsqio/nsq/apps/nsqd
run() { timeout 60 docker run --rm --network none "$@"; }
# start IMAGE COMMAND... starts the container $name on the volume $name.
start() { docker run --detach --name "$name" --network none --volume "$name:/data" --volume "$work/upstream:/upstream:ro" "$@" >/dev/null; }
stop() { docker stop "$name" >/dev/null && docker rm "$name" >/dev/null; }
inside() { docker exec "$name" sh -c "$1"; }
healthy() { [[ $(docker inspect --format '{{.State.Health.Status}}' "$name") == healthy ]]; }
health=(--health-cmd 'wget -q -O - http://localhost:4151/ping || exit 1' --health-interval 1s)

run "$compat" sh -ec 'test "$(id -un)" = root; test "$PWD" = /data; which nsqd wget nc >/dev/null
    for link in /bin/* /sbin/* /usr/bin/*; do
        [ "$(readlink "$link")" != /bin/busybox ] || busybox --list | grep -qxF "${link##*/}"
    done' || die "the compatible image lacks root, a shell or one of its commands"

start "${health[@]}" "$compat" /upstream/nsqd --data-path=/data
eventually 30 "upstream nsqd passes a health check that uses sh and wget" healthy
inside 'wget -q -O /dev/null --post-data=hello "http://localhost:4151/pub?topic=orders"'
stop

start "${health[@]}" "$compat" sh -c 'exec /nsqd --data-path=/data --broadcast-address=$(hostname)'
eventually 30 "the compatible image runs on upstream's volume" healthy
[[ $(inside 'wget -q -O - "http://localhost:4151/stats?format=json"') == *'"depth":1,'* ]] || die "upstream's message is missing"

zone=Asia/Tokyo
docker run --detach --name "$name-archiver" --network "container:$name" --env TZ=$zone "$image" \
    /nsq_to_file --topic=orders --nsqd-tcp-address=127.0.0.1:4150 --output-dir=/data --datetime-format=%z >/dev/null
archived() { [[ $(docker cp "$name-archiver:/data" - | tar -t) == *+0900* ]]; }
eventually 30 "nsq_to_file names its file by the time in TZ=$zone" archived
docker rm --force "$name-archiver" >/dev/null
stop

run --volume "$name-empty:/data" "$compat" touch /data/.keep # Docker changes the owner of an empty volume
for volume in "$name" "$name-empty"; do
    for command in "/nsqd --data-path=/data" "/nsqlookupd --data-path=/data --node-id=n1 --broadcast-address=localhost" \
        "/nsq_to_file --topic=t --nsqd-tcp-address=127.0.0.1:4150 --output-dir=/data"; do
        [[ $volume$command != "$name/nsqlookupd"* ]] || continue # it must not share a directory with nsqd
        ! output=$(run --volume "$volume:/data" "$image" $command 2>&1) || die "$command succeeded on a volume of root"
        [[ $output == *"user 65532 (nsq)"*"chown -R 65532:65532 /data/"*nsqraft:compat* ]] || die "$command does not give the remedy: $output"
    done
done
say "ok: on a volume of root, the default image names its user and the remedy"

run --volume "$name:/data" "$compat" chown -R 65532:65532 /data/
start "$image" /nsqd --data-path=/data
alive() { docker exec "$name" /nsqd --check-health http://127.0.0.1:4151/ping 2>/dev/null; }
eventually 30 "the default image runs after that remedy" alive
docker cp "$name:/usr/share/doc/nsqraft/THIRD_PARTY_NOTICES" - | tar -xO | cmp - THIRD_PARTY_NOTICES || die "the image lacks the third-party licences"

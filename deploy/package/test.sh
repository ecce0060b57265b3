#!/usr/bin/env bash
# Installs the results of "make package" and "make install" on hosts with systemd and without a
# checkout, and starts three members and nsqds as docs/getting-started/installation.md describes. It then runs the
# procedures of docs/operations/upgrades.md, docs/operations/cluster-operations.md and docs/getting-started/migration.md. The hosts are Debian containers,
# created with debootstrap. test-files.sh has the checks that need no host.
# Exit status: 0 if all checks pass, 1 if one fails, 77 without a Docker Engine or debootstrap.
set -euo pipefail
cd "$(dirname "$0")/../.."
source deploy/lib.sh

timeout 10 docker info >/dev/null 2>&1 || { say "no Docker Engine: skipped"; exit 77; }
command -v debootstrap >/dev/null || { say "no debootstrap: skipped"; exit 77; }

run=nsqraft-install-$$
work=$(mktemp -d)
hosts=(nsq1 nsq2 nsq3 nsq4 stock1)
remove_hosts() { docker rm -f -v "${hosts[@]/#/$run-}" >/dev/null 2>&1 || true; }
clean_up() {
    local status=$?
    trap - EXIT
    if ((status != 0)); then
        for host in "${hosts[@]}"; do
            docker exec "$run-$host" journalctl --no-pager --lines=20 -u 'nsq*' -u 'stock-*' 2>/dev/null || true
        done
    fi
    remove_hosts
    docker network rm "$run" >/dev/null 2>&1 || true
    docker image rm "$run" >/dev/null 2>&1 || true
    rm -rf "$work"
    exit "$status"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

say "building the packages"
busybox=$(compat_busybox)
export "BUSYBOX_$(go env GOARCH)=$busybox"
dist=$work/dist # the checkout's dist/ can hold the files of other versions
deploy/package/package.sh "$dist" "linux/$(go env GOARCH)" >"$work/log" 2>&1 || die "package.sh: $(tail -n 5 "$work/log")"
deploy/package/test-files.sh "$dist"
if git diff --quiet HEAD; then
    git clone --quiet . "$work/another clone"
    (umask 077 && TZ=Asia/Tokyo make --no-print-directory -C "$work/another clone" package TARGETS="linux/$(go env GOARCH)") >"$work/log" 2>&1 ||
        die "make package in another directory: $(tail -n 5 "$work/log")"
    diff "$dist/SHA256SUMS" "$work/another clone/dist/SHA256SUMS" || die "the release files depend on the directory, the umask or the time zone"
    rm -rf "$work/another clone"
else
    say "there are uncommitted changes: skipping the reproducibility check"
fi
image=nsqraft:$(dpkg-deb -f "$dist"/*.deb Version | tr + -)
existing=$(docker image ls --quiet "$image") latest=$(docker image ls --quiet nsqraft:latest)
docker load --quiet --input "$dist"/*.image.tar >/dev/null
version=$(docker run --rm "$image" /nsqlookupd --version)
# Loading has replaced nsqraft:latest, which may be the developer's image.
if [[ $latest ]]; then docker tag "$latest" nsqraft:latest; else docker image rm nsqraft:latest >/dev/null; fi
[[ $existing ]] || docker image rm "$image" >/dev/null
[[ $version == "nsqlookupd v$(dpkg-deb -f "$dist"/*.deb Version) "* ]] || die "the image has $version, which is not the package's version"
CGO_ENABLED=0 go build -C interop -trimpath -o "$work/stock/" github.com/nsqio/nsq/apps/{nsqd,nsqlookupd,nsq_tail}

say "creating a clean Debian system"
debootstrap --variant=minbase --include=systemd,curl bookworm "$work/root" >"$work/log" 2>&1 || die "debootstrap: $(tail -n 5 "$work/log")"
tar -C "$work/root" -c . | docker import - "$run" >/dev/null
rm -rf "$work/root"
docker network create "$run" >/dev/null

on() { docker exec --workdir /root "$run-$1" bash -ec "$2"; }
booted() { [[ $(on "$1" 'systemctl is-system-running' 2>/dev/null) == @(running|degraded) ]]; }
# begin HOST... replaces all hosts with clean ones that have the manual's host names.
begin() {
    remove_hosts
    for host; do
        docker run --detach --name "$run-$host" --hostname "$host" --network "$run" --network-alias "$host.example.com" \
            --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined --volume "$dist:/dist:ro" \
            --tmpfs /run --tmpfs /run/lock --volume /disk \
            --cgroupns=host --volume /sys/fs/cgroup:/sys/fs/cgroup --env container=docker "$run" /lib/systemd/systemd >/dev/null
    done
    for host; do eventually 30 "$host has booted" booted "$host"; done
}

# blocks PAGE [SECTION] prints the fenced code blocks without their indentation. Each block starts
# with a line of "@" and the fence's info string.
blocks() {
    awk -v section="$2" '
        /^## / { inside = !section || $0 == "## " section; next }
        /^ *```/ { open = !open; match($0, /^ */); indent = RLENGTH; if (open && inside) print "@" substr($0, indent + 4); next }
        open && inside { print substr($0, indent + 1) }' "$1"
}
# block PAGE N prints the Nth code block.
block() { blocks "$1" "" | awk -v n="$2" '/^@/ { i++; next } i == n'; }
# numbered repeats each block that mentions nsqN for the three hosts.
numbered() {
    awk '
        function flush(    n, copy) {
            for (n = 1; n <= (text ~ /nsqN/ ? 3 : 1); n++) { copy = text; gsub(/nsqN/, "nsq" n, copy); printf "%s", copy }
            text = ""
        }
        /^@/ { flush() }
        { text = text $0 "\n" }
        END { flush() }'
}
followed=
# follow PAGE SECTION runs each line "HOST# COMMAND" on its host, and writes each block whose info
# string is HOST:PATH to that file.
follow() {
    local line file=
    say "$1: $2"
    followed+="$1: $2"$'\n'
    while IFS= read -r line; do
        case $line in
        @*:*) file=${line#@} && on "${file%%:*}" "rm -f '${file#*:}'" ;;
        @*) file= ;;
        *) if [[ $file ]]; then
            on "${file%%:*}" "cat >>'${file#*:}' <<<'$line'"
        elif [[ ${line/-VERSION-/-*-} =~ ^([a-z0-9]+)#\ (.*) ]]; then
            on "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}" >"$work/log" 2>&1 || die "$line: $(cat "$work/log")"
        else
            die "the line has no host prompt: $line"
        fi ;;
        esac
    done < <(blocks "$1" "$2" | numbered)
}

# lists MEMBER TOPIC NSQD
lists() { [[ $(on "$1" "curl -sf 'http://127.0.0.1:4161/lookup?topic=$2'") == *"\"broadcast_address\":\"$3.example.com\""* ]]; }
# publish NSQD TOPIC MESSAGE
publish() { [[ $(on "$1" "curl -sf -d '$3' 'http://127.0.0.1:4151/pub?topic=$2'") == OK ]] || die "nsqd rejects the message $3"; }
# cluster METHOD configures and starts the installed daemons as docs/getting-started/installation.md describes.
cluster() {
    local i
    for i in 1 2 3; do
        block docs/getting-started/installation.md 3 | sed "s/_ID=n1/_ID=n$i/; s/_ADDRESS=nsq1/_ADDRESS=nsq$i/" |
            docker exec -i "$run-nsq$i" tee /etc/default/nsqlookupd >/dev/null
        on "nsq$i" "sed -i s/BROADCAST_ADDRESS=nsq1/BROADCAST_ADDRESS=nsq$i/ /etc/default/nsqd"
        on "nsq$i" "$(block docs/getting-started/installation.md 4)" 2>/dev/null
    done
    on nsq1 'nsqctl cluster wait --members=3 --nsqds=3' >/dev/null || die "$1: the cluster is not healthy"
    publish nsq1 greetings hello
    for i in 1 2 3; do eventually 10 "$1: nsq$i finds the nsqd" lists "nsq$i" greetings nsq1; done
}
three=(nsq1 nsq2 nsq3)

git clone --quiet . "$work/clone"
(umask 077 && make --no-print-directory -C "$work/clone" install DESTDIR="$work/installed") >"$work/log" 2>&1 || die "make install: $(tail -n 5 "$work/log")"
begin "${three[@]}"
for host in "${three[@]}"; do
    tar -C "$work/installed" -c . | docker exec -i "$run-$host" tar -C / --no-same-owner -x
    on "$host" "$(block docs/getting-started/installation.md 2 | tail -n +2)"
done
cluster "clone"

begin "${three[@]}"
on nsq1 'rmdir /usr/local/share/man && mkdir /opt/man && ln -s /opt/man /usr/local/share/man'
for host in "${three[@]}"; do on "$host" "cp /dist/*.tar.gz . && $(block docs/getting-started/installation.md 2)"; done
on nsq1 'test -e /opt/man/man1/nsqd.1' || die "extracting the archive replaces a symbolic link to a directory"
cluster "archive"

begin "${hosts[@]}"
on nsq2 'groupadd --system nsq' # the package must accept an existing group
for host in "${hosts[@]}"; do on "$host" "cp /dist/*.deb . && $(block docs/getting-started/installation.md 1)" >/dev/null; done
[[ $(on nsq1 'systemctl is-enabled nsqlookupd || true') == disabled ]] || die "the package enables nsqlookupd before it is configured"
[[ $(on nsq1 'stat -c %a /etc/default/nsq* | sort -u') == 600 ]] || die "other users can read /etc/default, which may contain tokens"
cluster "package"

say "editing the environment file, and upgrading the package"
docker exec -i --workdir /root "$run-nsq4" tee test-settings.sh <deploy/package/test-settings.sh >/dev/null
on nsq4 'bash test-settings.sh ./nsqraft-*.deb' >"$work/log" 2>&1 || die "test-settings.sh: $(tail -n 5 "$work/log")"
CGO_ENABLED=0 go test -c -tags systemd -o "$work/envfile.test" ./internal/server/envfile
docker cp -q "$work/envfile.test" "$run-nsq4:/root"
on nsq4 ./envfile.test || die "package envfile and systemd read a file differently"

holds() { [[ $(on nsq1 "curl -sf 'http://127.0.0.1:4151/stats?format=json&topic=greetings'") == *'"depth":1'* ]]; }
on nsq1 'systemctl reload nsqd && systemctl restart nsqd'
eventually 10 "nsqd has its message after a restart" holds
on nsq2 'systemctl start nsqadmin'
browsed() { [[ $(on nsq2 "curl -sf 'http://127.0.0.1:4171/waiting?topic=greetings'") == *hello* ]]; }
eventually 20 "nsqadmin on another host shows the queued message" browsed
on nsq2 'systemctl stop nsqadmin'
term() { on nsq1 'curl -sf http://127.0.0.1:4161/cluster' | grep -o '"term": *[0-9]*' | head -n 1; }
before=$(term)
on nsq1 'systemctl reload nsqlookupd && nsqctl topic create by-hand' >/dev/null
[[ $(term) == "$before" ]] || die "a reload causes an election"

say "starting an nsqd with NSQD_ARGS and a private key, on a disk that is mounted late"
on nsq4 'nsqctl tls init --dir=tls && nsqctl tls issue queue2 nsq4.example.com --dir=tls
    install -D -o nsq -m 400 -t /etc/nsq tls/ca.pem tls/queue2.pem tls/queue2.key
    echo "log_level = \"info\"" >/etc/nsq/nsqd.cfg
    cat >/etc/default/nsqd <<END
NSQD_ARGS="--broadcast-address=nsq4.example.com --lookupd-tcp-address=nsq1.example.com:4160 --sync-every=1 \
    --config=/etc/nsq/nsqd.cfg --tls-cert=/etc/nsq/queue2.pem --tls-key=/etc/nsq/queue2.key"
END
    printf "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sleep 5\n" >/etc/systemd/system/late.service
    echo "/disk /var/lib/nsqd none bind,nofail,x-systemd.requires=late.service,x-systemd.after=late.service 0 0" >>/etc/fstab
    systemctl enable nsqd' >/dev/null 2>&1
docker restart "$run-nsq4" >/dev/null
on_disk() { on nsq4 'curl -sf http://127.0.0.1:4151/ping && test -e /disk/nsqd.dat' >/dev/null; }
eventually 60 "nsqd waits for its disk at boot" on_disk
process() { on nsq4 'systemctl show -P MainPID nsqd'; }
expiry() { on nsq4 'curl -sf http://127.0.0.1:4151/metrics' | grep ^nsqd_certificate_expiry; }
before=$(process) old=$(expiry)
on nsq4 'rm tls/queue2.* && nsqctl tls issue queue2 nsq4.example.com --days=100 --dir=tls 2>/dev/null
    install -D -o nsq -m 400 -t /etc/nsq tls/queue2.pem tls/queue2.key && sed -i s/info/debug/ /etc/nsq/nsqd.cfg && systemctl reload nsqd'
reloaded() { [[ $(expiry) != "$old" && $(on nsq4 'journalctl -o cat -u nsqd') == *"reloaded log_level=debug"* ]]; }
eventually 10 "a reload applies a new certificate and log level" reloaded
[[ $(process) == "$before" ]] || die "a reload restarts nsqd"
on nsq4 'curl -sf -X POST "http://127.0.0.1:4151/topic/create?topic=busy"
    nohup nsq_tail --topic=busy --channel=c --nsqd-tcp-address=127.0.0.1:4150 >got 2>/dev/null & sleep 1
    seq 1 500 | to_nsq --topic=busy --nsqd-tcp-address=127.0.0.1:4150 2>/dev/null
    systemctl restart nsqd'
all_got() { [[ $(on nsq4 'sort -u got | wc -l') == 500 ]]; }
eventually 20 "a restart loses no message" all_got
[[ $(on nsq4 'journalctl -o cat -u nsqd') != *draining* ]] || die "a restart drains nsqd, which rejects publishes meanwhile"
on nsq4 'sed -i "s/--sync-every=1/& --node-id=5000/" /etc/default/nsqd && systemctl restart nsqd'
refused() { [[ $(on nsq4 'journalctl -o cat -u nsqd') == *FATAL*node-id* && $(on nsq4 'systemctl show -P ExecMainStatus nsqd; systemctl show -P ActiveState nsqd') == 78*failed ]]; }
eventually 10 "an invalid configuration is logged and causes no restart" refused
on nsq4 'sed -i "s/ --node-id=5000//" /etc/default/nsqd && systemctl restart nsqd'
eventually 10 "nsqd runs after the configuration is fixed" on_disk
on nsq4 'install -d -o nsq /srv/queue && mkdir /etc/systemd/system/nsqd.service.d && sed -i "s|--sync-every=1|& --data-path=/srv/queue|" /etc/default/nsqd'
block docs/getting-started/installation.md 5 | docker exec -i "$run-nsq4" tee /etc/systemd/system/nsqd.service.d/override.conf >/dev/null
on nsq4 'systemctl daemon-reload && systemctl restart nsqd'
elsewhere() { on nsq4 'curl -sf http://127.0.0.1:4151/ping && test -e /srv/queue/nsqd.dat' >/dev/null; }
eventually 10 "nsqd uses another data directory" elsewhere
on nsq4 'systemctl disable --now nsqd' 2>/dev/null

for section in Upgrade Downgrade; do follow docs/operations/upgrades.md "$section"; done
for section in "Restart or reboot a host" "Replace a member" "Add or remove a member" "Change a member's address" \
    "Stop and start the whole cluster"; do
    follow docs/operations/cluster-operations.md "$section"
done
for section in "Back up the registry" "Back up an nsqd" "Restore the registry" "Restore or move an nsqd"; do
    follow docs/reference/backups.md "$section"
done
eventually 10 "nsqd has its message after the restore of its data directory" holds
for host in nsq2 nsq3; do on "$host" 'systemctl kill --signal=KILL nsqlookupd; systemctl stop nsqlookupd; rm -rf /var/lib/nsqlookupd/*'; done
leaderless() { [[ $(on nsq1 'nsqctl cluster status || true') == "No leader"* ]]; }
eventually 20 "the quorum is lost" leaderless
follow docs/operations/cluster-operations.md "Disaster recovery"
for i in 1 2 3; do
    eventually 60 "nsq$i finds the nsqd" lists "nsq$i" greetings nsq1
    [[ $(on "nsq$i" "curl -sf http://127.0.0.1:4161/topics") == *'"by-hand"'* ]] || die "nsq$i has lost the manually created topic"
done

on nsq1 'nsqctl topic empty greetings --yes' >/dev/null 2>&1
while read -r command; do
    on nsq1 "$command" >"$work/log" 2>&1 || die "$command: $(cat "$work/log")"
done < <(grep -oh '`nsqctl [^`]*`' docs/getting-started/installation.md docs/operations/upgrades.md docs/operations/cluster-operations.md docs/getting-started/migration.md | tr -d '`' | sort -u)
restore="nsqctl cluster restore /root/registry.backup --yes"
[[ $(on nsq1 "$restore 2>&1 || true") == *--other-cluster* ]] || die "restoring a backup from before the recovery does not ask for --other-cluster"
on nsq1 "$restore --other-cluster" >/dev/null 2>&1 || die "the backup from before the recovery is not restored"

say "starting upstream's daemons and a consumer on one host"
on stock1 'sed -i s/BROADCAST_ADDRESS=nsq1/BROADCAST_ADDRESS=stock1/ /etc/default/nsqd && mkdir /var/lib/stock-nsqd'
docker cp -q "$work/stock/." "$run-stock1:/usr/local/bin"
unit() { # NAME COMMAND: creates and starts a unit on stock1
    on stock1 "printf '[Service]\nExecStart=%s\n[Install]\nWantedBy=multi-user.target\n' '$2' >/etc/systemd/system/$1.service && systemctl daemon-reload && systemctl enable --now $1 2>/dev/null"
}
unit stock-nsqlookupd "/usr/local/bin/nsqlookupd"
unit nsqd "/usr/local/bin/nsqd --data-path=/var/lib/stock-nsqd --broadcast-address=stock1.example.com --lookupd-tcp-address=stock1.example.com:4160"
publish stock1 moved one
# The default poll interval of one minute would slow the test down.
unit consumer "/usr/local/bin/nsq_tail --topic=moved --channel=c --lookupd-http-address=127.0.0.1:4161 --print-topic --consumer-opt=lookupd_poll_interval,2s"
received() { [[ $(on stock1 'journalctl --no-pager -o cat -u consumer') == *"$1"* ]]; }
eventually 30 "upstream's consumer receives a message" received one
follow docs/getting-started/migration.md "Prepare for a rollback"
on stock1 "cp /dist/*.tar.gz . && $(block docs/getting-started/installation.md 2 | sed -n 1p)"
on stock1 "sed -i 's/^NSQD_LOOKUPD_TCP_ADDRESS=.*/&,stock1.example.com:4160/' /etc/default/nsqd"
on stock1 "curl -sf -X POST 'http://127.0.0.1:4161/channel/create?topic=future&channel=precreated'"
follow docs/getting-started/migration.md nsqlookupd
for i in 1 2 3; do eventually 60 "nsq$i finds upstream's nsqd" lists "nsq$i" moved stock1; done
[[ $(on nsq2 "curl -sf 'http://127.0.0.1:4161/channels?topic=future&consistent=true'") == *'"precreated"'* ]] || die "the migration drops a pre-created channel"
# runs PATTERN succeeds if the version of stock1's nsqd matches the pattern.
runs() { [[ $(on stock1 'curl -sf http://127.0.0.1:4151/info') == *'"version":"'$1'"'* ]]; }
follow docs/getting-started/migration.md nsqd
eventually 10 "nsqraft's nsqd runs" runs '1.3.0+raft*'
[[ $(on stock1 'systemctl show -P User nsqd') == nsq ]] || die "upstream's unit overrides the packaged unit"
publish stock1 moved two
eventually 150 "the same consumer receives a message from nsqraft's nsqd" received two
publish stock1 future first
precreated() { [[ $(on stock1 "curl -sf 'http://127.0.0.1:4151/stats?format=json&topic=future'") == *'"channel_name":"precreated","depth":1,'* ]]; }
eventually 10 "a channel that existed only in upstream's nsqlookupd receives the first message" precreated
follow docs/getting-started/migration.md Rollback
eventually 10 "upstream's nsqd runs again" runs 1.3.0
publish stock1 moved three
eventually 150 "the consumer receives a message after the rollback" received three

on nsq3 'dpkg -r nsqraft' >/dev/null 2>&1
[[ $(on nsq3 'systemctl is-active nsqlookupd || true') == inactive ]] || die "nsqlookupd still runs after the package is removed"
on nsq3 'grep -q NODE_ID=n3 /etc/default/nsqlookupd && test -e /var/lib/nsqlookupd/identity.json' || die "removing the package deletes configuration or data"
on nsq3 "$(block docs/getting-started/installation.md 1) && $(block docs/getting-started/installation.md 4)" >/dev/null 2>&1
on nsq1 'nsqctl cluster wait --members=3' >/dev/null || die "the member does not rejoin after a reinstallation"
for page in docs/operations/upgrades.md docs/operations/cluster-operations.md docs/getting-started/migration.md; do
    while IFS= read -r section; do
        [[ $section != "Host failure" ]] || continue # TestLostHostIsReplacedOrRemoved takes its steps
        [[ $section == "Differences from upstream NSQ" || $followed == *"$page: $section"$'\n'* ]] || die "no test runs $page: $section"
    done < <(sed -n 's/^## //p' "$page")
done
say "all checks passed"

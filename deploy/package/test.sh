#!/usr/bin/env bash
# Installs what "make package" and "make install" make on hosts with a real systemd, outside of
# any checkout, and has each run three lookup members and an nsqd; all as docs/install.md says.
# On them it types what docs/operate.md and docs/migrate.md say. The hosts are containers with
# Debian, which debootstrap gets.
# Exit status: 0 all held, 1 something did not, 77 there is no Docker Engine or no debootstrap.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf '%s %s\n' "$(date +%H:%M:%S)" "$*"; }
die() { say "FAILED: $*" >&2; exit 1; }
# eventually SECONDS WHAT COMMAND...: until the command succeeds.
eventually() {
    local end=$((SECONDS + $1)) what=$2
    shift 2
    until "$@"; do
        ((SECONDS < end)) || die "$what: not in time"
        sleep 0.2
    done
    say "ok: $what"
}

timeout 10 docker info >/dev/null 2>&1 || { say "no Docker Engine: skipped"; exit 77; }
command -v debootstrap >/dev/null || { say "no debootstrap: skipped"; exit 77; }

run=nsqraft-install-$$
work=$(mktemp -d)
hosts=(lookup1 lookup2 lookup3 lookup4 queue1)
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

say "making the packages"
make --no-print-directory package TARGETS="linux/$(go env GOARCH)" >"$work/log" 2>&1 || die "make package: $(tail -n 5 "$work/log")"
(cd dist && sha256sum --quiet --check SHA256SUMS) || die "SHA256SUMS"
files=$(tar -tzf dist/*.tar.gz)
for program in $(sed -n 's|.*/bin/\(.\)|\1|p' <<<"$files"); do
    grep -q "/man1/$program\.1" <<<"$files" || die "no man page of $program"
done
if git diff --quiet HEAD; then
    git clone --quiet . "$work/another clone"
    (umask 077 && TZ=Asia/Tokyo make --no-print-directory -C "$work/another clone" package TARGETS="linux/$(go env GOARCH)") >"$work/log" 2>&1 ||
        die "make package in another folder: $(tail -n 5 "$work/log")"
    diff dist/SHA256SUMS "$work/another clone/dist/SHA256SUMS" || die "another folder, umask and time zone make other bytes of the same source"
    rm -rf "$work/another clone"
else
    say "not all is committed: the bytes are not compared with those of a clone"
fi
image=nsqraft:$(dpkg-deb -f dist/*.deb Version | tr + -)
there=$(docker image ls --quiet "$image")
docker load --quiet --input dist/*.image.tar >/dev/null
said=$(docker run --rm "$image" /nsqlookupd --version)
[[ $there ]] || docker image rm "$image" >/dev/null
[[ $said == "nsqlookupd v$(dpkg-deb -f dist/*.deb Version) "* ]] || die "the image has $said, and the package another version"
CGO_ENABLED=0 go build -C interop -trimpath -o "$work/stock/" github.com/nsqio/nsq/apps/{nsqd,nsqlookupd,nsq_tail}

say "making a clean Debian"
debootstrap --variant=minbase --include=systemd,curl bookworm "$work/root" >"$work/log" 2>&1 || die "debootstrap: $(tail -n 5 "$work/log")"
tar -C "$work/root" -c . | docker import - "$run" >/dev/null
rm -rf "$work/root"
docker network create "$run" >/dev/null

on() { docker exec --workdir /root "$run-$1" bash -ec "$2"; }
booted() { [[ $(on "$1" 'systemctl is-system-running' 2>/dev/null) == @(running|degraded) ]]; }
# begin HOST...: with the names of the pages, where nothing was ever installed.
begin() {
    remove_hosts
    for host; do
        docker run --detach --name "$run-$host" --hostname "$host" --network "$run" --network-alias "$host.example.com" \
            --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined --volume "$PWD/dist:/dist:ro" \
            --tmpfs /run --tmpfs /run/lock --volume /disk --volume /sys/fs/cgroup:/sys/fs/cgroup --env container=docker "$run" /lib/systemd/systemd >/dev/null
    done
    for host; do eventually 30 "$host has booted" booted "$host"; done
}

# blocks PAGE [SECTION]: what stands in fences there, without its indentation; before each
# block a line "@" with what follows the fence.
blocks() {
    awk -v section="$2" '
        /^## / { inside = !section || $0 == "## " section; next }
        /^ *```/ { open = !open; match($0, /^ */); indent = RLENGTH; if (open && inside) print "@" substr($0, indent + 4); next }
        open && inside { print substr($0, indent + 1) }' "$1"
}
# block PAGE N: the Nth.
block() { blocks "$1" "" | awk -v n="$2" '/^@/ { i++; next } i == n'; }
followed=
# follow PAGE SECTION: types what stands behind "HOST# ", and writes the files whose block
# begins with HOST:PATH.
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
        elif [[ $line =~ ^([a-z0-9]+)#\ (.*) ]]; then
            on "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}" >"$work/log" 2>&1 || die "$line: $(cat "$work/log")"
        else
            die "nobody types: $line"
        fi ;;
        esac
    done < <(blocks "$1" "$2")
}

lists() { [[ $(on "$1" "curl -sf 'http://127.0.0.1:4161/lookup?topic=$2'") == *'"broadcast_address":"queue1.example.com"'* ]]; }
publish() { [[ $(on queue1 "curl -sf -d '$2' 'http://127.0.0.1:4151/pub?topic=$1'") == OK ]] || die "nsqd does not take $2"; }
# cluster WAY: has the hosts on which the programs are installed run as docs/install.md says.
cluster() {
    local i host daemon
    for i in 1 2 3; do
        block docs/install.md 3 | sed "s/--node-id=n1 --broadcast-address=lookup1/--node-id=n$i --broadcast-address=lookup$i/" |
            docker exec -i "$run-lookup$i" tee /etc/default/nsqlookupd >/dev/null
    done
    for host in lookup1 lookup2 lookup3 queue1; do
        daemon=nsqlookupd
        [[ $host != queue1 ]] || daemon=nsqd
        on "$host" "$(block docs/install.md 4 | sed "s/nsqlookupd/$daemon/")" 2>/dev/null
    done
    on lookup1 'nsqctl cluster wait --members=3' >/dev/null || die "$1: the cluster is not healthy"
    publish greetings hello
    for i in 1 2 3; do eventually 10 "$1: lookup$i finds the nsqd" lists "lookup$i" greetings; done
}
four=(lookup1 lookup2 lookup3 queue1)

git clone --quiet . "$work/clone"
(umask 077 && make --no-print-directory -C "$work/clone" install DESTDIR="$work/installed") >"$work/log" 2>&1 || die "make install: $(tail -n 5 "$work/log")"
begin "${four[@]}"
for host in "${four[@]}"; do
    tar -C "$work/installed" -c . | docker exec -i "$run-$host" tar -C / --no-same-owner -x
    on "$host" "$(block docs/install.md 2 | tail -n +2)"
done
cluster "clone"

begin "${four[@]}"
for host in "${four[@]}"; do on "$host" "cp /dist/*.tar.gz . && $(block docs/install.md 2)"; done
cluster "archive"

begin "${hosts[@]}"
for host in "${hosts[@]}"; do on "$host" "cp /dist/*.deb . && $(block docs/install.md 1)" >/dev/null; done
[[ $(on lookup1 'systemctl is-enabled nsqlookupd || true') == disabled ]] || die "the package starts nsqlookupd before it was told who it is"
cluster "package"

holds() { [[ $(on queue1 "curl -sf 'http://127.0.0.1:4151/stats?format=json&topic=greetings'") == *'"depth":1'* ]]; }
on queue1 'systemctl reload nsqd && systemctl restart nsqd'
eventually 10 "nsqd has its message after a restart" holds
term() { on lookup1 'curl -sf http://127.0.0.1:4161/cluster' | grep -o '"term": *[0-9]*' | head -n 1; }
before=$(term)
on lookup1 'systemctl reload nsqlookupd && nsqctl topic create by-hand' >/dev/null
[[ $(term) == "$before" ]] || die "a reload makes for an election"

say "an nsqd with a key that only it may read, on a disk that comes late"
on lookup4 'nsqctl tls init --dir=tls && nsqctl tls issue queue2 lookup4.example.com --dir=tls
    install -D -o nsq -m 400 -t /etc/nsq tls/ca.pem tls/queue2.pem tls/queue2.key
    echo "log_level = \"info\"" >/etc/nsq/nsqd.cfg
    cat >/etc/default/nsqd <<END
NSQD_ARGS="--broadcast-address=lookup4.example.com --lookupd-tcp-address=lookup1.example.com:4160 --sync-every=1 \
    --config=/etc/nsq/nsqd.cfg --tls-cert=/etc/nsq/queue2.pem --tls-key=/etc/nsq/queue2.key"
END
    printf "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sleep 5\n" >/etc/systemd/system/late.service
    echo "/disk /var/lib/nsqd none bind,nofail,x-systemd.requires=late.service,x-systemd.after=late.service 0 0" >>/etc/fstab
    systemctl enable nsqd' >/dev/null 2>&1
docker restart "$run-lookup4" >/dev/null
on_disk() { on lookup4 'curl -sf http://127.0.0.1:4151/ping && test -e /disk/nsqd.dat' >/dev/null; }
eventually 60 "it waits for its disk at boot" on_disk
process() { on lookup4 'systemctl show -P MainPID nsqd'; }
expiry() { on lookup4 'curl -sf http://127.0.0.1:4151/metrics' | grep ^nsqd_certificate_expiry; }
before=$(process) old=$(expiry)
on lookup4 'rm tls/queue2.* && nsqctl tls issue queue2 lookup4.example.com --days=100 --dir=tls 2>/dev/null
    install -D -o nsq -m 400 -t /etc/nsq tls/queue2.pem tls/queue2.key && sed -i s/info/debug/ /etc/nsq/nsqd.cfg && systemctl reload nsqd'
reloaded() { [[ $(expiry) != "$old" && $(on lookup4 'journalctl -o cat -u nsqd') == *"reloaded log_level=debug"* ]]; }
eventually 10 "a reload takes a new certificate and log level" reloaded
[[ $(process) == "$before" ]] || die "a reload starts nsqd anew"
on lookup4 'curl -sf -X POST "http://127.0.0.1:4151/topic/create?topic=busy"
    nohup nsq_tail --topic=busy --channel=c --nsqd-tcp-address=127.0.0.1:4150 >got 2>/dev/null & sleep 1
    seq 1 500 | to_nsq --topic=busy --nsqd-tcp-address=127.0.0.1:4150 2>/dev/null
    systemctl restart nsqd'
all_got() { [[ $(on lookup4 'sort -u got | wc -l') == 500 ]]; }
eventually 20 "a restart loses no message" all_got
on lookup4 'sed -i "s/--sync-every=1/& --node-id=5000/" /etc/default/nsqd && systemctl restart nsqd'
refused() { [[ $(on lookup4 'journalctl -o cat -u nsqd') == *FATAL*node-id* && $(on lookup4 'systemctl show -P ExecMainStatus nsqd; systemctl show -P ActiveState nsqd') == 78*failed ]]; }
eventually 10 "a configuration that makes no sense is refused, the log says why, and it is not tried again" refused
on lookup4 'sed -i "s/ --node-id=5000//" /etc/default/nsqd && systemctl restart nsqd'
eventually 10 "nsqd runs once it is right" on_disk
on lookup4 'install -d -o nsq /srv/queue && mkdir /etc/systemd/system/nsqd.service.d && sed -i "s|--sync-every=1|& --data-path=/srv/queue|" /etc/default/nsqd'
block docs/install.md 5 | docker exec -i "$run-lookup4" tee /etc/systemd/system/nsqd.service.d/override.conf >/dev/null
on lookup4 'systemctl daemon-reload && systemctl restart nsqd'
elsewhere() { on lookup4 'curl -sf http://127.0.0.1:4151/ping && test -e /srv/queue/nsqd.dat' >/dev/null; }
eventually 10 "nsqd has its data in another folder" elsewhere
on lookup4 'systemctl disable --now nsqd' 2>/dev/null

for section in "Rolling restart" Upgrade "Replace a member" "Add or remove a member" "Change a member's address" "Backup and restore"; do
    follow docs/operate.md "$section"
done
for host in lookup2 lookup3; do on "$host" 'systemctl kill --signal=KILL nsqlookupd; systemctl stop nsqlookupd; rm -rf /var/lib/nsqlookupd/*'; done
leaderless() { [[ $(on lookup1 'nsqctl cluster status || true') == "No leader"* ]]; }
eventually 20 "a majority is lost" leaderless
follow docs/operate.md "Disaster recovery"
for i in 1 2 3; do
    eventually 60 "lookup$i finds the nsqd" lists "lookup$i" greetings
    [[ $(on "lookup$i" "curl -sf http://127.0.0.1:4161/topics") == *'"by-hand"'* ]] || die "lookup$i has lost what was created by hand"
done

on lookup1 'nsqctl topic empty greetings --yes' >/dev/null 2>&1
while read -r command; do
    on lookup1 "$command" >"$work/log" 2>&1 || die "$command: $(cat "$work/log")"
done < <(grep -oh '`nsqctl [^`]*`' docs/install.md docs/operate.md docs/migrate.md | tr -d '`' | sort -u)
restore="nsqctl cluster restore /root/registry.backup --yes"
[[ $(on lookup1 "$restore 2>&1 || true") == *--other-cluster* ]] || die "the backup of before is taken for one of the new cluster, or nothing says what to do"
on lookup1 "$restore --other-cluster" >/dev/null 2>&1 || die "the backup of before is not restored"

say "stock's programs on a host of their own, with a consumer"
on queue1 'systemctl disable --now nsqd 2>/dev/null; rm -rf /var/lib/nsqd; mkdir -p /opt/stock /var/lib/stock-nsqd'
docker cp -q "$work/stock/." "$run-queue1:/opt/stock"
unit() { # NAME COMMAND: a unit of stock's on queue1
    on queue1 "printf '[Service]\nExecStart=%s\n[Install]\nWantedBy=multi-user.target\n' '$2' >/etc/systemd/system/$1.service && systemctl daemon-reload && systemctl enable --now $1 2>/dev/null"
}
unit stock-nsqlookupd "/opt/stock/nsqlookupd --http-address=:5161"
unit stock-nsqd "/opt/stock/nsqd --data-path=/var/lib/stock-nsqd --broadcast-address=queue1.example.com --lookupd-tcp-address=queue1.example.com:4160"
publish moved one
# It asks nsqlookupd more often than once a minute, so that nobody waits that long here.
unit consumer "/opt/stock/nsq_tail --topic=moved --channel=c --lookupd-http-address=127.0.0.1:5161 --print-topic --consumer-opt=lookupd_poll_interval,2s"
received() { [[ $(on queue1 'journalctl --no-pager -o cat -u consumer') == *"$1"* ]]; }
eventually 30 "a consumer of stock's gets a message" received one
on queue1 "sed -i 's/--sync-every=1/--sync-every=1 --lookupd-tcp-address=queue1.example.com:4160/' /etc/default/nsqd"
docker network disconnect "$run" "$run-queue1" && docker network connect --alias queue1.example.com --alias stock1.example.com "$run" "$run-queue1"
follow docs/migrate.md nsqlookupd
for i in 1 2 3; do eventually 60 "lookup$i finds stock's nsqd" lists "lookup$i" moved; done
follow docs/migrate.md nsqd
publish moved two
eventually 150 "the same consumer gets a message of ours" received two
follow docs/migrate.md Rollback
publish moved three
eventually 150 "and of stock's again" received three

on lookup3 'dpkg -r nsqraft' >/dev/null 2>&1
[[ $(on lookup3 'systemctl is-active nsqlookupd || true') == inactive ]] || die "the package is removed, and nsqlookupd runs on"
on lookup3 'grep -q node-id=n3 /etc/default/nsqlookupd && test -e /var/lib/nsqlookupd/identity.json' || die "a removed package takes configuration or data along"
on lookup3 "$(block docs/install.md 1) && $(block docs/install.md 4)" >/dev/null 2>&1
on lookup1 'nsqctl cluster wait --members=3' >/dev/null || die "a package that is installed again does not go on"
for page in docs/operate.md docs/migrate.md; do
    while IFS= read -r section; do
        [[ $followed == *"$page: $section"$'\n'* ]] || die "nobody follows $page: $section"
    done < <(sed -n 's/^## //p' "$page")
done
say "all of it held"

#!/usr/bin/env bash
# Tests the systemd units, the images, the Kubernetes manifests and the Compose file. The pods of
# the manifests run as containers. The Compose project runs together with an upstream nsqd, while
# containers are killed and partitioned. All containers, images and volumes have names that are
# unique to this run, and are removed at the end.
# Exit status: 0 if all checks pass, 1 if one fails, 77 without a Docker Engine.
set -euo pipefail
cd "$(dirname "$0")"
source ./lib.sh

# --- the systemd units --------------------------------------------------------

if command -v systemd-analyze >/dev/null; then
    # systemd-analyze requires an existing binary, and the daemons are not installed here.
    units=$(mktemp -d)
    for unit in nsqlookupd nsqd nsqadmin; do
        sed "s|/usr/local/bin/$unit|/bin/true|" "systemd/$unit.service" >"$units/$unit.service"
        output=$(systemd-analyze verify "$units/$unit.service" 2>&1) || die "$unit.service: $output"
        [[ -z $output ]] || die "$unit.service: $output"
    done
    rm -r "$units"
    say "ok: the systemd units verify"
else
    say "no systemd-analyze: the units are not checked"
fi

! grep -e --sigterm-mode=drain systemd/* compose/compose.yaml kubernetes/*.yaml | grep -v ':#' ||
    die "a plain restart would drain nsqd, which rejects publishes meanwhile"

# --- the Kubernetes manifests --------------------------------------------------

output=$(timeout 600 go test -C kubernetes/check -count=1 -v -run '^Test(Manifests|Rollout)' . 2>&1) || die "the manifests: $output"
[[ $output != *"--- SKIP"* ]] || die "a test of the manifests was skipped; the rollout test needs kubectl: $output"
say "ok: the manifests follow the schema, and a rollout keeps the quorum"

# --- containers ---------------------------------------------------------------

if ! timeout 10 docker info >/dev/null 2>&1; then
    say "no Docker Engine: skipped"
    exit 77
fi
find_compose

project=nsqraft-test-$$
compat_image=nsqraft-test:$$-compat
export NSQRAFT_IMAGE=nsqraft-test:$$ GO_IMAGE=nsqraft-test-go:$$
compose=(timeout 120 "${compose[@]}" --project-name "$project" --project-directory compose --file compose/compose.yaml)

# free_port VARIABLE exports the next port without a listener, below the ephemeral port range.
free_port() {
    while (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; do port=$((port + 1)); done
    printf -v "$1" %d "$port"
    export "${1?}"
    port=$((port + 1))
}
port=$((20000 + RANDOM % 10000))
for i in N1 N2 N3 D1 D2 S; do
    free_port "${i}_TCP_PORT"
    free_port "${i}_HTTP_PORT"
done
free_port A_HTTP_PORT
work=$(mktemp -d)

clean_up() {
    local status=$?
    trap - EXIT
    [[ -z ${stock:-} ]] || kill -9 "$stock" 2>/dev/null || true
    if ((status != 0)); then
        [[ ! -f $work/stock.log ]] || tail -n 20 "$work/stock.log"
        "${compose[@]}" logs --no-color --tail=40 || true
    fi
    "${compose[@]}" down --volumes --timeout 5 >/dev/null 2>&1 || say "could not remove the containers of $project"
    docker image rm "$NSQRAFT_IMAGE" "$compat_image" "$GO_IMAGE" >/dev/null 2>&1 || true
    docker image prune --force --filter "label=nsqraft.go-image=$GO_IMAGE" >/dev/null || true # the intermediate build images
    rm -rf "$work"
    exit "$status"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# The functions name a service by a letter and a number: N1 is nsqlookupd1, D1 is nsqd1, A is
# nsqadmin, and S is the upstream nsqd, which runs on this host.
http() { local p=${1}_HTTP_PORT; echo "http://127.0.0.1:${!p}"; }
ask() { curl --silent --fail --max-time 3 "$(http "$1")$2"; }
ready() { ask "$1" /readyz >/dev/null; }
healthy() { [[ $(docker inspect --format '{{.State.Health.Status}}' "${container[$1]}") == healthy ]]; }
# lists MEMBER TOPIC NSQD... succeeds if a lookup on the member returns exactly these simulated
# nsqds and the nsqds in $real.
real=(nsqd1 nsqd2 stock)
lists() {
    local node=$1 topic=$2 got want
    shift 2
    got=$(ask "N$node" "/lookup?topic=$topic" | grep -o '"broadcast_address":"[^"]*"' | cut -d'"' -f4 | sort | tr '\n' ' ') || true
    want=$(printf '%s\n' "$@" "${real[@]}" | sort | tr '\n' ' ')
    [[ $got == "$want" ]]
}
publish() { [[ $(curl --silent --max-time 3 -d "$3" "$(http "$1")/pub?topic=$2") == OK ]]; }
# holds NSQD TOPIC CHANNEL DEPTH succeeds if the channel has that depth.
holds() { [[ $(ask "$1" "/stats?format=json&topic=$2&channel=$3&include_mem=false" | grep -o '"channel_name":"'"$3"'","depth":[0-9]*') == *:"$4" ]]; }
leader() { ask "N$1" /cluster | grep -o '"leader": *"n[123]"' | grep -o '[123]"$' | tr -d '"'; }

# register NAME MEMBER TOPIC simulates an nsqd with a V1 connection that stays open.
# read_reply FD reads one response from such a connection.
declare -A connection
read_reply() {
    local fd=$1 n
    n=$(timeout 3 head -c 4 <&"$fd" | od -An -tu4 --endian=big) || return 1
    [[ -n $n ]] || return 1
    timeout 3 head -c "$((n))" <&"$fd"
}
register() {
    local name=$1 node=$2 topic=$3 body size fd reply
    local p=N${node}_TCP_PORT
    exec {fd}<>"/dev/tcp/127.0.0.1/${!p}" || return 1
    connection[$name]=$fd
    body="{\"broadcast_address\":\"$name\",\"hostname\":\"$name\",\"tcp_port\":4150,\"http_port\":4151,\"version\":\"1.3.0\"}"
    printf -v size '\\x%02x' 0 0 $((${#body} >> 8)) $((${#body} & 255))
    printf '  V1IDENTIFY\n%b%s' "$size" "$body" >&"$fd"
    reply=$(read_reply "$fd") || return 1
    [[ $reply == *broadcast_address* ]] || return 1
    printf 'REGISTER %s archive\nPING\n' "$topic" >&"$fd"
    [[ $(read_reply "$fd") == OK && $(read_reply "$fd") == OK ]]
}
registers() { register "$@" || die "$1 cannot register $3 with member $2"; say "ok: $1 registered $3 with member $2"; }

# complete checks that the image has every program at the paths of upstream's image.
complete() {
    local program directory path
    for program in ../cmd/*/main.go; do
        for directory in / /bin/ /usr/local/bin/; do
            path=$directory$(basename "$(dirname "$program")")
            timeout 30 docker run --rm --network none "$NSQRAFT_IMAGE" "$path" --version >/dev/null || die "no $path in the image"
        done
    done
    [[ $(docker image inspect --format '{{.Config.User}}' "$NSQRAFT_IMAGE") == 65532:65532 ]] || die "the image's user is not 65532"
    say "ok: the image has upstream's paths and an unprivileged user"
}
say "building $NSQRAFT_IMAGE"
timeout 300 docker/build.sh "$NSQRAFT_IMAGE" >/dev/null
complete

say "building $compat_image"
busybox=$(compat_busybox)
BUSYBOX=$busybox timeout 300 docker/build.sh "$compat_image" >/dev/null
docker/test.sh "$NSQRAFT_IMAGE" "$compat_image"
docker/test-alpine.sh "$compat_image"

say "running the pods of the Kubernetes manifests"
output=$(timeout 780 go test -C kubernetes/check -count=1 -timeout 12m -v -run '^TestPods' . 2>&1) || die "TestPods: $output"
[[ $output == *"--- PASS: TestPods"* && $output != *"--- SKIP"* ]] || die "TestPods did not run: $output"
say "ok: the pods form a cluster, restart at new addresses, scale, require TLS and lose no message"

say "injecting each of nsqdrill's faults into a Compose project"
# nsqdrill removes its own project, even if it is killed.
output=$(timeout 330 go test -C .. -count=1 -timeout 5m -v -run '^TestCompose$' ./internal/drill/env 2>&1) || die "TestCompose: $output"
[[ $output == *"--- PASS: TestCompose"* ]] || die "TestCompose did not run: $output"
say "ok: nsqdrill injects and undoes faults in containers"

say "starting the Compose project without an existing image"
docker image rm "$NSQRAFT_IMAGE" >/dev/null
timeout 300 docker/go-image.sh "$GO_IMAGE"
timeout 400 "${compose[@]:2}" up -d >"$work/up.log" 2>&1 || die "compose up: $(tail -n 20 "$work/up.log")"
complete
declare -A container
for i in 1 2 3; do container[N$i]=$("${compose[@]}" ps -q "nsqlookupd$i" 2>/dev/null); done
for i in 1 2; do container[D$i]=$("${compose[@]}" ps -q "nsqd$i" 2>/dev/null); done
container[A]=$("${compose[@]}" ps -q nsqadmin 2>/dev/null)
for i in N1 N2 N3 D1 D2 A; do eventually 60 "$i is ready" ready $i; done
for i in N1 N2 N3 D1 D2 A; do eventually 60 "container $i is healthy" healthy $i; done

# shows NSQD... succeeds if nsqadmin lists exactly these broadcast addresses.
shows() { [[ $(ask A /api/nodes | grep -o '"broadcast_address":"[^"]*"' | cut -d'"' -f4 | sort | tr '\n' ' ') == "$* " ]]; }
eventually 10 "nsqadmin's API has both nsqds" shows nsqd1 nsqd2
# page PATH TEXT reads the whole page before searching it, because curl fails on a closed pipe.
page() { [[ $(ask A "$1") == *"$2"* ]]; }
page / '<html' || die "nsqadmin's start page is not HTML"
page /nodes nsqd2 || die "nsqadmin's node page lacks nsqd2"
page /cluster 'n3' || die "nsqadmin's cluster page lacks n3"
say "ok: nsqadmin's pages list the daemons"

inside() { timeout 30 docker exec "${container[$1]}" nsqctl status >/dev/null 2>&1; }
for i in N1 N2 N3 D1 D2 A; do eventually 30 "nsqctl status works in container $i" inside $i; done

say "running nsqctl on this host, where the service names do not resolve"
CGO_ENABLED=0 timeout 300 go build -trimpath -o "$work/" ../cmd/nsqctl
ctl() { timeout 30 "$work/nsqctl" --lookupd-http-address="127.0.0.1:$N1_HTTP_PORT" "$@" 2>&1; }
for command in "cluster wait --members=3" status doctor "topic create asked" "pub asked" "topic ls" "nsqd ls" "audit ls" "message ls asked"; do
    output=$(ctl $command <<<hello) || die "nsqctl $command: $output"
    say "ok: nsqctl $command"
done
ctl tail asked -n 3 --force >"$work/tail.log" &
tail=$!
watched() { [[ $(ctl topic describe asked) == *"nsqctl-"* ]]; }
eventually 10 "nsqctl tail consumes" watched
for i in D1 D2; do publish $i asked "from $i" || die "cannot publish to $i"; done
wait $tail || die "nsqctl tail: $(cat "$work/tail.log")"
say "ok: nsqctl tail prints the messages"

say "consuming with upstream's nsq_tail on this host, with the service names in /etc/hosts"
CGO_ENABLED=0 timeout 300 go build -C ../interop -trimpath -o "$work/" github.com/nsqio/nsq/apps/{nsqd,nsq_tail} || die "build upstream's programs"
names=$(sed -n 's/^#   echo \(127.*\) | sudo tee -a .etc.hosts$/\1/p' compose/compose.yaml)
{ cat /etc/hosts && echo "$names"; } >"$work/hosts"
timeout 60 unshare --mount sh -c "mount --bind '$work/hosts' /etc/hosts && exec '$work/nsq_tail' --topic=asked --channel=stock -n 2 --lookupd-http-address=127.0.0.1:$N1_HTTP_PORT" >"$work/tail.log" 2>&1 &
tail=$!
consumed() { [[ $(ask "$1" "/stats?format=json&topic=asked&channel=stock") == *'"client_id"'* ]]; }
for i in D1 D2; do
    eventually 20 "upstream's consumer is connected to $i" consumed $i
    publish $i asked "for stock from $i" || die "cannot publish to $i"
done
wait $tail || die "upstream's nsq_tail: $(cat "$work/tail.log")"
for i in D1 D2; do grep -q "for stock from $i" "$work/tail.log" || die "upstream's consumer received nothing from $i"; done
say "ok: upstream's consumer received messages from both nsqds"

say "starting an upstream nsqd"
"$work/nsqd" --tcp-address="127.0.0.1:$S_TCP_PORT" --http-address="127.0.0.1:$S_HTTP_PORT" --broadcast-address=stock --data-path="$work" \
    --lookupd-tcp-address="127.0.0.1:$N1_TCP_PORT" --lookupd-tcp-address="127.0.0.1:$N2_TCP_PORT" --lookupd-tcp-address="127.0.0.1:$N3_TCP_PORT" \
    >"$work/stock.log" 2>&1 &
stock=$!
for i in D1 D2 S; do eventually 10 "a message is published to $i" publish $i orders hello; done

first=$(leader 1) || die "no leader"
others=(1 2 3)
unset "others[first-1]"
read -r a b <<<"${others[*]}"
registers nsqd-a "$first" orders # only with the member that will be killed
registers nsqd-b "$a" orders
for i in 1 2 3; do eventually 5 "member $i lists all nsqds" lists $i orders nsqd-a nsqd-b; done

say "killing the container of an nsqd that holds messages"
curl --silent --fail -X POST "$(http D2)/topic/create?topic=kept" && curl --silent --fail -X POST "$(http D2)/channel/create?topic=kept&channel=archive" || die "cannot create the channel"
for body in one two three; do publish D2 kept $body || die "cannot publish $body"; done
publish D2 browsed queued-for-browsing || die "cannot publish to D2"
eventually 10 "nsqadmin shows a queued message" page '/waiting?topic=browsed' queued-for-browsing
timeout 30 docker kill "${container[D2]}" >/dev/null
real=(nsqd1 stock)
for i in 1 2 3; do eventually 5 "member $i no longer lists that nsqd" lists $i orders nsqd-a nsqd-b; done
timeout 30 docker start "${container[D2]}" >/dev/null
real=(nsqd1 nsqd2 stock)
for i in 1 2 3; do eventually 10 "member $i lists that nsqd again" lists $i orders nsqd-a nsqd-b; done
eventually 5 "the nsqd still has its three messages" holds D2 kept archive 3

say "killing the container of the leader, member $first"
timeout 30 docker kill "${container[N$first]}" >/dev/null
for i in $a $b; do lists "$i" orders nsqd-a nsqd-b || die "member $i has lost an nsqd"; done
say "ok: the other two members still list all nsqds"
another_leads() { local l; l=$(leader "$a") && [[ $l != "$first" ]]; }
eventually 10 "another member is the leader" another_leads
registers nsqd-c "$b" orders
for i in $a $b; do eventually 5 "member $i lists another nsqd too" lists "$i" orders nsqd-a nsqd-b nsqd-c; done

say "starting member $first again"
timeout 30 docker start "${container[N$first]}" >/dev/null
eventually 30 "member $first is ready" ready "N$first"
registers nsqd-a "$first" orders # as an nsqd does after losing its connection
for i in 1 2 3; do eventually 5 "member $i lists all nsqds" lists $i orders nsqd-a nsqd-b nsqd-c; done

cut=$(leader "$first") || die "no leader"
rest=(1 2 3)
unset "rest[cut-1]"
read -r a b <<<"${rest[*]}"
# Disconnecting a container also closes the connections to its published ports, which removes
# their registrations. Register the simulated nsqds with another member first.
for name in nsqd-a nsqd-b nsqd-c; do registers $name "$a" orders; done
say "disconnecting the leader, member $cut, from the network"
timeout 30 docker network disconnect "${project}_default" "${container[N$cut]}"
for i in $a $b; do lists "$i" orders nsqd-a nsqd-b nsqd-c || die "member $i has lost an nsqd"; done
say "ok: the other two members still list all nsqds"
# The member's published port no longer works, so send the requests from inside its container.
inside() { timeout 10 docker exec "${container[N$cut]}" /nsqlookupd --check-health "$(http "N$cut")$1" >/dev/null 2>&1; }
inside "/lookup?topic=orders" || die "the partitioned member does not serve lookups"
say "ok: the partitioned member still serves lookups"
not_ready() { ! inside /readyz; }
eventually 10 "the partitioned member is not ready" not_ready
! inside "/lookup?topic=orders&consistent=true" || die "the partitioned member serves a consistent lookup without a quorum"
say "ok: the partitioned member rejects a consistent lookup"
inside /livez || die "the partitioned member fails its liveness check"
say "ok: the partitioned member passes its liveness check"
registers nsqd-d "$a" orders
for i in $a $b; do eventually 5 "member $i lists one more nsqd" lists "$i" orders nsqd-a nsqd-b nsqd-c nsqd-d; done

say "reconnecting member $cut"
timeout 30 docker network connect --alias "nsqlookupd$cut" "${project}_default" "${container[N$cut]}"
eventually 30 "member $cut is ready" ready "N$cut"
for i in 1 2 3; do eventually 5 "member $i lists all nsqds" lists $i orders nsqd-a nsqd-b nsqd-c nsqd-d; done

say "stopping everything"
"${compose[@]}" stop >/dev/null 2>&1 || die "compose stop"
kill "$stock" && wait "$stock" || die "the upstream nsqd exited with status $?"
stock=
for i in N1 N2 N3 D1 D2 A; do
    status=$(docker inspect --format '{{.State.ExitCode}}' "${container[$i]}")
    [[ $status == 0 ]] || die "$i stopped with status $status"
done
say "ok: all daemons exited with status 0"

say "starting an nsqd again"
timeout 30 docker start "${container[D2]}" >/dev/null
eventually 10 "D2 still has its three messages, without an nsqlookupd" holds D2 kept archive 3
say "all checks passed"

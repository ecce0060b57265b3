#!/usr/bin/env bash
# drill.sh INVENTORY run|list [ARGUMENT...] checks the hosts, and then runs nsqdrill on the cluster of the
# playbook's INVENTORY. See docs/operations/live-drills.md.
#
# nsqdrill calls the script again for each fault, as: drill.sh INVENTORY begin|end KIND DAEMON HOST ...
#
# No fault deletes data or outlasts a reboot. Firewall rules go into separate nftables tables, so the
# host's own rules are neither changed nor able to accept the packets.
#
# For a cluster without the playbook, replace the function read_inventory.
set -euo pipefail

kinds=kill,stop,pause,throttle,isolate,split,deaf,mute,cut,inbound,one_way,black_hole,loss,unreach

fail() {
    printf 'drill.sh: %s\n' "$@" >&2
    exit 4 # nsqdrill's code for "no drill was run"
}

# These functions run on a host of the cluster, as root.

# signal_daemon begin|end KIND DAEMON PERCENT MILLISECONDS
signal_daemon() {
    local daemon=$3 pid running paused
    case $1-$2 in
    begin-kill)
        systemctl kill --kill-who=main --signal=KILL "$daemon"
        systemctl stop "$daemon" # cancels the automatic restart
        ;;
    begin-stop) systemctl stop "$daemon" ;;
    begin-pause) systemctl kill --kill-who=main --signal=STOP "$daemon" ;;
    begin-throttle)
        pid=$(systemctl show --property=MainPID --value "$daemon") running=$(($5 * $4 / 100)) paused=$(($5 - running))
        ((pid > 0)) || fail "$daemon is not running"
        # The pauses vary, so that several daemons do not keep running at the same moments. systemd would expand a $.
        systemd-run --quiet --collect --unit="nsqdrill-$daemon" sh -c "while kill -STOP $pid; do
            sleep \`shuf -n 1 -i $((paused * 9 / 10))-$((paused * 11 / 10))\`e-3; kill -CONT $pid; sleep ${running}e-3; done"
        ;;
    # systemd limits the rate of starts until a reset.
    end-kill | end-stop) systemctl start "$daemon" || { systemctl reset-failed "$daemon" && systemctl start "$daemon"; } ;;
    end-pause | end-throttle)
        if systemctl is-active --quiet "nsqdrill-$daemon"; then systemctl stop "nsqdrill-$daemon"; fi
        systemctl kill --kill-who=main --signal=CONT "$daemon" || systemctl start "$daemon"
        ;;
    esac
}

# drop_packets begin|end TABLE PEER RULE... drops the packets that match a RULE, which is "input MATCH" or
# "output MATCH". If PEER is not empty, it drops only the packets from or to the addresses of that host.
drop_packets() {
    local table="inet $2" peer=$3 addresses=(any) address rule side commands
    commands="add table $table; delete table $table" # succeeds also if a reboot has removed the table
    if [[ $1 == begin ]]; then
        [[ -z $peer ]] || mapfile -t addresses < <(getent ahosts "$peer" | cut -d ' ' -f 1 | sort -u)
        ((${#addresses[@]} > 0)) || fail "cannot resolve $peer"
        commands+="; add table $table"
        for rule in input output; do
            commands+="; add chain $table $rule { type filter hook $rule priority raw; }"
        done
        for rule in "${@:4}"; do
            if [[ $rule == input* ]]; then side=saddr; else side=daddr; fi
            for address in "${addresses[@]}"; do
                case $address in
                any) commands+="; add rule $table $rule drop" ;;
                *:*) commands+="; add rule $table $rule ip6 $side $address drop" ;;
                *) commands+="; add rule $table $rule ip $side $address drop" ;;
                esac
            done
        done
    fi
    nft "$commands"
}

# check_host PEER... prints what the host lacks.
check_host() {
    local peer tables
    for peer; do
        getent ahosts "$peer" >/dev/null || echo "it cannot resolve $peer"
    done
    if ! command -v nft >/dev/null; then
        echo "the firewall tool nft is missing; run there: apt-get install nftables"
    elif ((EUID != 0)); then
        return # the caller reports that sudo fails
    elif ! tables=$(nft list tables 2>&1); then
        echo "the firewall tool nft fails: $tables"
    else
        sed -n 's/^table inet nsqdrill_.*/another drill is running, or has left rules; to remove them, run there: nft delete &/p' <<<"$tables"
    fi
}

# These functions run on the administration host.

# quoted WORD prints WORD for any POSIX shell. Bash's own quoting can yield $'...', which dash misreads.
quoted() { printf "'%s'" "${1//"'"/"'\\''"}"; }

# read_inventory writes the file $state/hosts, which load_hosts reads. plays/templates/drill-hosts.j2 describes it.
read_inventory() {
    local output
    [[ -f $inventory ]] || fail "$inventory is not a file; name the inventory of the playbook"
    output=$(ansible-playbook -i "$inventory" "${script%/*}/plays/drill.yml" 2>&1 </dev/null) || fail "cannot read $inventory:"$'\n'"$output"
}

load_hosts() {
    local host
    members=() nsqds=() settings=()
    # shellcheck source=/dev/null
    source "$state/hosts"
    for host in "${members[@]}" "${nsqds[@]}"; do
        [[ $host =~ ^[a-z0-9][a-z0-9.-]*$ ]] || fail "${host@Q} in $inventory is not a host name in lower case"
    done
}

# on HOST root|user FUNCTION ARGUMENT... runs a function on HOST. The arguments travel on standard input, so
# that no login shell interprets them.
on() {
    local host=$1 privilege=$2 login=() ssh socket
    shift 2
    # A shared connection keeps the time of a login out of the measurements. The path of its socket is
    # limited to about 100 bytes, so it is no longer than Ansible's.
    socket=$(sha256sum <<<"$host $(declare -f select_login)")
    # shellcheck disable=SC2034 # select_login uses it
    ssh=(ssh -T -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=5 -o ControlMaster=auto -o ControlPersist=2m -o "ControlPath=~/.ssh/drill-${socket:0:10}")
    select_login "$host"
    ((${#login[@]} > 0)) || fail "${host@Q} is not a member or an nsqd in $inventory"

    # A command that Ctrl-C had abandoned could begin its fault after the command that ends it. In its own
    # session it finishes instead, and the next command waits for the lock.
    setsid --fork --wait flock --close "$state/$host.lock" timeout 50 "${login[@]}" bash <<END
[[ $privilege == user || \$EUID == 0 ]] || exec sudo -n bash # which reads the remaining lines
set -eu; PATH=\$PATH:/usr/sbin:/sbin
$(declare -f fail signal_daemon drop_packets check_host)
${*@Q}
END
}

# drop HOST PEER RULE... applies drop_packets to the current fault.
drop() { on "$1" root drop_packets "$phase" "nsqdrill_$kind${2:+_$2}" "${@:2}"; }

# fault begin|end KIND DAEMON HOST OTHER-HOST PERCENT MILLISECONDS
fault() {
    local phase=$1 kind=$2 daemon=$3 host=$4 other=$5 percent=$6 milliseconds=$7 peer status=0
    local raft=('tcp dport 4162' 'tcp sport 4162') # the connections in both directions
    [[ $daemon =~ ^nsq(lookup)?d$ && $other =~ ^[a-z0-9.-]*$ && $percent$milliseconds =~ ^[0-9]+$ ]] || fail "invalid arguments: ${*@Q}"

    case $kind in
    kill | stop | pause | throttle) on "$host" root signal_daemon "$phase" "$kind" "$daemon" "$percent" "$milliseconds" ;;
    # The network faults of a live run target members, and no drill splits off more than one.
    isolate | split) drop "$host" '' "${raft[@]/#/input }" "${raft[@]/#/output }" ;;
    deaf) drop "$host" '' "${raft[@]/#/input }" ;;
    mute) drop "$host" '' "${raft[@]/#/output }" ;;
    cut) drop "$host" "$other" "${raft[@]/#/output }" ;;
    inbound) drop "$host" '' 'input tcp dport 4162' ;;
    one_way) drop "$host" "$other" 'output tcp dport 4162' ;;
    black_hole) drop "$host" '' "${raft[@]/#/output meta length >= 1400 }" ;;
    unreach) drop "$host" '' 'input tcp dport 4160-4161' 'output tcp sport 4160-4161' ;;
    loss) # The receivers drop the packets, because a sender's TCP would notice its own firewall and repeat them early.
        for peer in "${members[@]}"; do
            [[ $peer == "$host" ]] || drop "$peer" "$host" "${raft[@]/#/input numgen random mod 100 < $percent }" || status=$?
        done
        ;;
    *) fail "unknown kind of fault ${kind@Q}" ;;
    esac
    return "$status"
}

# problems_of HOST PEER... prints a line for each missing requirement.
problems_of() {
    local error privilege=root
    if ! error=$(on "$1" user true 2>&1); then
        echo "SSH fails: ${error//[$'\r\n']/ }"
        return
    fi
    if ! error=$(on "$1" root true 2>&1); then
        echo "sudo fails, and must work without a password: ${error//[$'\r\n']/ }"
        privilege=user
    fi
    on "$1" "$privilege" check_host "${@:2}" 2>/dev/null || echo "its check did not finish"
}

check_hosts() {
    local host hosts problem problems=()
    mapfile -t hosts < <(printf '%s\n' "${members[@]}" "${nsqds[@]}" | sort -u)
    command -v nsqdrill >/dev/null || problems+=("nsqdrill is not in PATH; install the package on this host")
    [[ -r $tls/operator.key ]] || problems+=("cannot read $tls/operator.key; run this script as the user who runs the playbook")
    [[ -d ~/.ssh ]] || mkdir -m 700 ~/.ssh
    for host in "${hosts[@]}"; do
        while read -r problem; do problems+=("$host: $problem"); done < <(problems_of "$host" "${hosts[@]}")
    done
    ((${#problems[@]} == 0)) || fail "${problems[@]}" "no fault was injected"
}

# run_nsqdrill run|list ARGUMENT... replaces this process, so that signals and exit codes are nsqdrill's.
run_nsqdrill() {
    local i flags=(--tls-root-ca-file="$tls/ca.pem" --tls-cert="$tls/operator.pem" --tls-key="$tls/operator.key")
    local self fault='{fault-kind} {node-daemon} {node-host} {other-host} {fault-percent} {fault-ms}'
    for i in "${!members[@]}"; do
        flags+=(--lookupd-http-address="https://${members[i]}:4161")
    done
    for i in "${!nsqds[@]}"; do
        flags+=(--nsqd-http-address="https://${nsqds[i]}:4152")
        echo "nsqd$((i + 1)) is the nsqd on ${nsqds[i]}" >&2
    done
    self="$(quoted "$script") $(quoted "$inventory")"
    # In the commands that nsqdrill prints, the variable replaces the program and the arguments before "run".
    NSQDRILL_WRAPPER=$self exec nsqdrill "${flags[@]}" "${settings[@]}" \
        --exec-begin="$kinds=$self begin $fault" --exec-end="$kinds=$self end $fault" "$@"
}

usage="usage: drill.sh INVENTORY run|list [ARGUMENT...]; for the arguments, see: nsqdrill run --help"
[[ ${1:-} != @(-h|--help) ]] || { echo "$usage" && exit; }
(($# >= 2)) || fail "$usage"
inventory=$1
[[ $inventory == /* ]] || inventory=$PWD/$inventory
# The state is not temporary, because nsqdrill's heal.sh needs it after a reboot of this host.
state=${inventory%/*}/.drill tls=${inventory%/*}/tls
shift
case $1 in
run | list)
    script=$(realpath "$0")
    read_inventory
    load_hosts
    check_hosts
    run_nsqdrill "$@"
    ;;
begin | end)
    (($# == 7)) || fail "usage: drill.sh INVENTORY begin|end KIND DAEMON HOST OTHER-HOST PERCENT MILLISECONDS"
    load_hosts
    fault "$@"
    ;;
*) fail "$usage" ;;
esac

#!/usr/bin/env bash
# configure.sh HOST1 HOST2 HOST3 prepares the cluster of docs/operations/manual-setup.md.
# It contacts no host, and creates two directories in the current directory:
#
#   tls/     the CA, the certificates and their roles
#   config/  an archive of files in /etc for each HOST, admin.tar and app.tar
#
# app.tar has the certificate app, which may use every topic. application.sh creates restricted ones.
# The archives have the configuration files that are installed beside this script. In those files,
# lookup1.example.com and queue1.example.com stand for HOST1, and N for the host's own number.
# The playbook renders the same files; see deploy/ansible/planner/settings.py.
# The script requires nsqctl and the GNU tools.
set -euo pipefail
umask 077
templates=$(dirname "$0")
hosts=("$@")

fail() {
    echo "configure.sh: $*" >&2
    exit 1
}

(($# == 3)) || fail "usage: configure.sh HOST1 HOST2 HOST3"
label='[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?'
for host; do
    # A short name could equal the name of another certificate, and would then receive its role.
    [[ $host =~ ^$label(\.$label)+$ ]] || fail "'$host' is not a fully qualified host name in lower case"
done
[[ $1 != "$2" && $1 != "$3" && $2 != "$3" ]] || fail "the three hosts must differ"
[[ -e $templates/alerts.yaml ]] || fail "$templates has no alerts.yaml; run the installed script in share/nsqraft/production"
for directory in tls config; do
    [[ ! -e $directory ]] || fail "$PWD/$directory already exists; for a new cluster, use an empty directory"
done

# The results appear only when they are complete, so a failed run can be repeated.
work=$(mktemp -d -p .)
trap 'rm -rf "$work"' EXIT
tls=$work/tls
mkdir "$work/config"

# pki ARGUMENT... runs "nsqctl tls", and shows its output only if it fails.
pki() {
    local output
    output=$(nsqctl tls "$@" --dir="$tls" 2>&1) || fail "$output"
}

# render FILE [N] prints a configuration file for host number N. It replaces the names in two
# passes, because a real name may contain an example name.
render() {
    sed -E -e "s/\b(lookup|queue|n)N\b/\1${2:-}/g" -e 's/(lookup|queue)([123])\.example\.com/@\2@/g' \
        -e "s/@1@/${hosts[0]}/g; s/@2@/${hosts[1]}/g; s/@3@/${hosts[2]}/g" "$templates/$1"
}

# add ARCHIVE OWNER PATH adds standard input to an archive, as a file that only OWNER can read.
# On a host without that user, tar gives the file to root.
add() {
    mkdir -p "$work/$(dirname "$3")"
    cat >"$work/$3"
    tar -rf "$work/config/$1.tar" -C "$work" --owner="$2:0" --group=root:0 "$3"
}

# add_credentials ARCHIVE IDENTITY FILE... adds /etc/nsq with files from tls/, and with the
# variables that make nsqctl present IDENTITY.pem.
add_credentials() {
    local archive=$1 identity=$2 file
    # Without this entry, the directory's mode would depend on the umask at extraction. It is made
    # from an existing directory, because on fuse-overlayfs a new one changes while tar reads it.
    tar -rf "$work/config/$archive.tar" -C "$templates" --owner=root:0 --group=root:0 --mode=755 \
        --no-recursion --transform='s,.*,etc/nsq,' .
    for file in "${@:3}"; do
        add "$archive" nsq "etc/nsq/$file" <"$tls/$file"
    done
    {
        printf 'export NSQ_LOOKUPD_HTTP_ADDRESSES=https://%s:4161,https://%s:4161,https://%s:4161\n' "${hosts[@]}"
        printf 'export NSQ_TLS_ROOT_CA_FILE=/etc/nsq/ca.pem NSQ_TLS_CERT=%q NSQ_TLS_KEY=%q\n' "$identity".{pem,key}
    } | add "$archive" root etc/nsq/nsqctl.env
}

pki init
echo 'enforce_topic_permissions = true' >"$tls/users.toml"
echo 'anonymous = "viewer"' >>"$tls/users.toml" # go-nsq presents no certificate for lookups
pki issue operator --role=admin
pki issue nsqadmin --role=admin
pki issue prometheus --role=viewer
pki issue app --publish='*' --subscribe='*'
for n in 1 2 3; do
    # Publishers reach an nsqd through HAProxy, at 127.0.0.1. For that address, nsqjs verifies localhost.
    pki issue "queue$n" "${hosts[n - 1]}" 127.0.0.1 localhost --role=nsqd
    pki issue "lookup$n" "${hosts[n - 1]}" 127.0.0.1 --role=member
done

for n in 1 2 3; do
    host=${hosts[n - 1]}
    add_credentials "$host" "/etc/nsq/lookup$n" ca.pem users.toml {lookup,queue}"$n".{pem,key}
    render nsqlookupd.default "$n" | add "$host" root etc/default/nsqlookupd
    render nsqd.default "$n" | add "$host" root etc/default/nsqd
done

add_credentials admin "$PWD/tls/operator" ca.pem nsqadmin.{pem,key}
render nsqadmin.default | add admin root etc/default/nsqadmin
render prometheus.yml | add admin prometheus etc/prometheus/prometheus.yml
for file in "$templates/alerts.yaml" "$tls"/{ca.pem,prometheus.pem,prometheus.key}; do
    add admin prometheus "etc/prometheus/${file##*/}" <"$file"
done

render haproxy-tls.cfg | add app root etc/haproxy/haproxy.cfg
add app root etc/haproxy/nsq-ca.pem <"$tls/ca.pem"
cat "$tls"/app.{pem,key} | add app root etc/haproxy/nsq-client.pem

mv "$tls" "$work/config" .
printf 'created %s\n' tls/ config/*

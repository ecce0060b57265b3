#!/usr/bin/env bash
# application.sh NAME [--publish=TOPICS] [--subscribe=TOPICS] gives an application access to topics.
# Run it in the directory in which configure.sh ran. It contacts no host, and writes:
#
#   tls/NAME.pem, tls/NAME.key  the application's certificate, unless it exists
#   tls/users.toml              its permissions, also in the archive of each cluster host
#   config/app-NAME.tar         HAProxy's files, with that certificate
#
# TOPICS are comma-separated names or patterns, such as 'orders,logs.*'. Each flag replaces its list.
set -euo pipefail
umask 077

fail() {
    echo "application.sh: $*" >&2
    exit 1
}

usage="usage: application.sh NAME [--publish=TOPICS] [--subscribe=TOPICS]"
(($# > 0)) || fail "$usage"
name=$1
shift
for flag; do
    [[ $flag == --publish=* || $flag == --subscribe=* ]] || fail "unexpected argument '$flag'; $usage"
done
# Without a dot, the name cannot equal that of a host.
[[ $name =~ ^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$ ]] || fail "'$name' is not a name of lower-case letters, digits and hyphens; $usage"
[[ -e tls/ca.key && -e config/app.tar ]] || fail "$PWD lacks tls/ca.key or config/app.tar; use the directory in which configure.sh ran"

# Concurrent runs could otherwise put an older users.toml into an archive.
exec 9<config
flock 9
work=$(mktemp -d -p .)
trap 'rm -rf "$work"' EXIT

# replace ARCHIVE OWNER PATH replaces a file in an archive with standard input.
replace() {
    mkdir -p "$work/$(dirname "$3")"
    cat >"$work/$3"
    tar --delete -f - "$3" <"$1" >"$work/new.tar"
    tar -rf "$work/new.tar" -C "$work" --owner="$2:0" --group=root:0 "$3"
    mv "$work/new.tar" "$1"
}

nsqctl tls issue "$name" --role=publisher --if-missing --dir=tls "$@"
for archive in config/*.*.tar; do
    replace "$archive" nsq etc/nsq/users.toml <tls/users.toml
done

cp config/app.tar "$work/app.tar"
replace "$work/app.tar" root etc/haproxy/nsq-ca.pem <tls/ca.pem
cat "tls/$name".{pem,key} | replace "$work/app.tar" root etc/haproxy/nsq-client.pem
mv "$work/app.tar" "config/app-$name.tar"
echo "created config/app-$name.tar"

#!/usr/bin/env bash
# test-settings.sh PACKAGE checks edits of /etc/default/nsqd, and an upgrade from a package that
# has conffiles. test.sh runs it on a disposable host with systemd, on which PACKAGE is installed.
set -euo pipefail
package=$1 file=/etc/default/nsqd
die() { echo "FAILED: $*" >&2; exit 1; }

# outcome restarts nsqd, and prints its sync_every, or "refused" after a configuration error.
outcome() {
    systemctl reset-failed
    systemctl restart nsqd || true
    for _ in {1..300}; do
        curl -sf http://127.0.0.1:4151/config/sync_every && return
        [[ $(systemctl show -P ExecMainStatus nsqd) != 78 ]] || { echo refused && return; }
        sleep 0.1
    done
}

while read -r want edit; do
    sed -e 's/nsq\(.\).example.com/127.0.0.\1/g' -e "$edit" /usr/share/nsqraft/default/nsqd >$file
    got=$(outcome)
    [[ $got == "$want" ]] || die "after the edit $edit: got '$got', want $want"
done <<'END'
1 s/^NSQD_LOOKUPD/#&/
1 s/$/ /
1 s/$/\r/
1 s/^NSQD_LOOKUPD/export &/
refused s/^NSQD_LOOKUPD.*/& # members/
refused s/SYNC_EVERY/SYNC_EVRY/
refused s/TCP_ADDRESS=/&"/
refused s/^NSQD_BROADCAST.*/& \\/
END

purge() {
    dpkg --purge nsqraft
    [[ ! -e $file ]] || die "a purge keeps $file"
}
purge

# Up to version 0.7.0, the files were conffiles. One is modified here, and one is not.
mkdir -p old/DEBIAN old/etc/default
printf 'Package: nsqraft\nVersion: 0\nArchitecture: all\nMaintainer: none\nDescription: old\n' >old/DEBIAN/control
printf '/etc/default/%s\n' nsqd nsqlookupd >old/DEBIAN/conffiles
printf 'NSQD_ARGS="--broadcast-address=127.0.0.1 \\\n    --sync-every=7"\n' >old$file
touch old/etc/default/nsqlookupd
dpkg-deb --build old
dpkg -i old.deb
echo NSQLOOKUPD_ARGS=--node-id=n2 >/etc/default/nsqlookupd
before=$(sha256sum /etc/default/nsq*)
dpkg -i "$package" </dev/null || die "the upgrade asks a question"
[[ $(sha256sum /etc/default/nsq*) == "$before" ]] || die "the upgrade changes /etc/default"
[[ $(outcome) == 7 ]] || die "the old file has no effect after the upgrade"

purge
rm -rf old old.deb /var/lib/nsqd
dpkg -i "$package"

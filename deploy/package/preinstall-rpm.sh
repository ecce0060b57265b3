#!/bin/sh
# Runs before the .rpm is unpacked. An upgrade (2 or more) replaces the unmodified files in
# /etc/default, so this script saves them, and postinstall.sh restores them.
set -e
for daemon in nsqlookupd nsqd nsqadmin; do
    file=/etc/default/$daemon
    if [ "$1" -ge 2 ] && [ -e "$file" ]; then
        cp -a "$file" "$file.nsqraft-upgrade"
    fi
done

#!/bin/sh
# Stops and disables the daemons before the .deb ("remove") or the .rpm (0) is removed.
# It does nothing during an upgrade. Data and configuration are kept.
set -e
case $1 in
remove | 0)
    if [ -d /run/systemd/system ]; then
        systemctl disable --now nsqadmin nsqd nsqlookupd
    fi
    # Python caches the playbook's plugins if root runs it.
    rm -rf /usr/share/nsqraft/ansible/plays/*_plugins/__pycache__
    ;;
esac

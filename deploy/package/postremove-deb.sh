#!/bin/sh
# Removes the files that postinstall.sh has created when the .deb is purged. Data is kept.
set -e
if [ "$1" = purge ]; then
    rm -f /etc/default/nsqlookupd /etc/default/nsqd /etc/default/nsqadmin
fi

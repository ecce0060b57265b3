#!/bin/sh
# Runs after the .deb or .rpm is installed. It starts no daemon, because the operator must
# first configure the host in /etc/default.
set -e
if ! getent passwd nsq >/dev/null; then
    getent group nsq >/dev/null || groupadd --system nsq
    useradd --system --gid nsq --home-dir /nonexistent --no-create-home --shell /usr/sbin/nologin nsq
fi
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi

#!/bin/sh
# Runs after the .deb or .rpm is installed. It starts no daemon, because the operator must
# first configure the host in /etc/default.
set -e
if ! getent passwd nsq >/dev/null; then
    getent group nsq >/dev/null || groupadd --system nsq
    useradd --system --gid nsq --home-dir /nonexistent --no-create-home --shell /usr/sbin/nologin nsq
fi

# An upgrade keeps the files in /etc/default, even unmodified ones: the variables of a newer file
# would override a configuration file that a drop-in names.
for daemon in nsqlookupd nsqd nsqadmin; do
    file=/etc/default/$daemon
    if [ -e "$file.nsqraft-upgrade" ]; then # from preinstall-rpm.sh
        mv -f "$file.nsqraft-upgrade" "$file"
    elif [ "$1" = configure ] && [ -z "${2:-}" ] && [ ! -e "$file" ] && [ ! -L "$file" ]; then # a new .deb
        install -D -m 600 "/usr/share/nsqraft/default/$daemon" "$file"
    fi
done

if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi

#!/usr/bin/env bash
# image.sh SUITE TAG creates the Docker image of a Debian host that boots systemd and sshd. The user deploy
# may use sudo, and shares an SSH key with root. HAProxy, Prometheus and the firewall tools are in a local
# package repository, so a host needs no network. The script requires root, debootstrap and dpkg-dev.
set -euo pipefail
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

debootstrap --variant=minbase "$1" "$root"
cat >"$root/setup.sh" <<'END'
export DEBIAN_FRONTEND=noninteractive
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/minimal
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast
apt-get install -qq -y systemd systemd-sysv dbus openssh-server sudo curl openssl python3-apt ansible-core
apt-get clean
apt-get install -qq -y --download-only haproxy prometheus nftables iptables
mkdir /var/local/packages
mv /var/cache/apt/archives/*.deb /var/local/packages
rm /usr/sbin/policy-rc.d
echo 'deb [trusted=yes] file:/var/local/packages ./' >/etc/apt/sources.list

useradd --create-home --shell /bin/bash deploy
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
for user in root deploy; do
    su "$user" -c 'mkdir -p ~/.ssh && echo "StrictHostKeyChecking accept-new" >~/.ssh/config'
done
su deploy -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519 && cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys'
cp /home/deploy/.ssh/{id_ed25519,authorized_keys} /root/.ssh/

# These units would change the kernel or the disks that the container shares with the machine.
systemctl mask systemd-{sysctl,modules-load,binfmt,random-seed,remount-fs,pstore}.service getty.target \
    proc-sys-fs-binfmt_misc.{auto,}mount sys-kernel-{config,debug,tracing}.mount sys-fs-fuse-connections.mount dev-hugepages.mount \
    apt-daily{,-upgrade}.timer fstrim.timer e2scrub_all.timer e2scrub_reap.service
: >/etc/machine-id
END
chroot "$root" bash -euo pipefail /setup.sh
(cd "$root/var/local/packages" && dpkg-scanpackages . >Packages)
chroot "$root" apt-get update -qq
rm "$root/setup.sh"

# Ansible recognizes a reboot by the boot ID, which a container shares with the machine.
cat >"$root/boot.sh" <<'END'
#!/bin/sh -e
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
cgroups=/sys/fs/cgroup
[ ! -d $cgroups/systemd ] || cgroups=$cgroups/systemd
mount -o remount,bind,rw $cgroups
exec /lib/systemd/systemd
END
chmod +x "$root/boot.sh"
tar -C "$root" -c . | docker import - "$2"

#!/bin/sh
# busybox.sh FILE builds the BusyBox of the upstream-compatible image for this machine's
# architecture. It links Debian's source statically with musl, Alpine's C library. Debian's own
# binaries lack commands and options that health checks use.
#
# The directory FILE.doc receives the licences and the complete source, which the image includes.
# The script requires Debian with build-essential and musl-tools, but not root. JOBS limits the
# number of compiler processes.
set -eu
die() { echo "build BusyBox: $*" >&2; exit 1; }
[ $# = 1 ] || die "usage: $0 FILE"
for tool in apt-get dpkg-source make musl-gcc; do
    command -v $tool >/dev/null || die "$tool is missing; on Debian, run: apt-get install build-essential musl-tools"
done
script=$(realpath "$0") file=$(realpath -m "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
cd "$work"
quietly() { "$@" >"$work/log" 2>&1 || die "$* failed: $(tail -n 20 "$work/log")"; }

# Few systems enable source packages, so use the configured mirrors with private package lists.
mkdir -p lists/partial cache doc
apt-get indextargets --format 'deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(REPO_URI) $(RELEASE) main' \
    'Identifier: Packages' 'Origin: Debian' 'Component: main' | sort -u >sources.list
[ -s sources.list ] || die "apt has no package list from Debian; on Debian, run: apt-get update"
private_apt() {
    apt-get -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- \
        -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work/cache" "$@"
}
quietly private_apt update
(cd doc && quietly private_apt source --download-only busybox)
quietly dpkg-source --extract doc/*.dsc source
cd source

# BusyBox's own TLS code does not verify certificates. Like Alpine's wget, this one runs ssl_client
# instead. The second statement restores the standard error, which wget has moved to descriptor 3.
sed -i 's|argv\[0\] = (char\*)"openssl";|argv[0] = (char*)"ssl_client"; xdup2(3, 2); /* changed for nsqraft */|' networking/wget.c
grep -q 'changed for nsqraft' networking/wget.c || die "this version of networking/wget.c does not start openssl as expected"

# configure VALUE OPTION... sets each option in .config.
configure() {
    value=$1
    shift
    for option; do echo "s|^\(# \)\?CONFIG_${option}[= ].*|CONFIG_$option=$value|"; done | sed -i -f - .config
}
export KCONFIG_NOTIMESTAMP=1
unset MAKEFLAGS
quietly make defconfig
# The defaults include almost every command and option. Omit the groups that manage a host.
configure n $(sed -n 's/^config //p' console-tools/Config.in e2fsprogs/Config.in init/Config.in klibc-utils/Config.in \
    mailutils/Config.in modutils/Config.in networking/udhcp/Config.in printutils/Config.in runit/Config.in)
configure n HUSH SHELL_HUSH TC SSL_CLIENT FEATURE_WGET_HTTPS
# Use musl to look up users, and list processes without their threads, as Alpine does.
configure n USE_BB_PWD_GRP USE_BB_SHADOW FEATURE_SUID_CONFIG FEATURE_UTMP FEATURE_SHOW_THREADS
configure y STATIC CLEAR RESET RESIZE FEATURE_RESIZE_PRINT
configure y INOTIFYD UNLZOP LZOPCAT FEATURE_GZIP_LEVELS FEATURE_SEAMLESS_Z FEATURE_UNIX_LOCAL ASH_BASH_SOURCE_CURDIR \
    LOCALE_SUPPORT UNICODE_USING_LOCALE UNICODE_COMBINING_WCHARS UNICODE_WIDE_WCHARS UNICODE_PRESERVE_BROKEN
configure 1114111 LAST_SUPPORTED_WCHAR
configure 256000 LAST_ID
configure '"sha512"' FEATURE_DEFAULT_PASSWD_ALGO
configure '"Linux"' UNAME_OSNAME
yes '' | quietly make oldconfig

# musl-gcc does not search the directories that have the kernel's headers.
mkdir "$work/include"
ln -s /usr/include/linux /usr/include/asm-generic /usr/include/mtd "/usr/include/$(gcc -print-multiarch)/asm" "$work/include"
quietly make -j"${JOBS:-$(nproc)}" CC="musl-gcc -idirafter $work/include" busybox

cp LICENSE "$script" ../doc/
cp .config ../doc/config
cp /usr/share/doc/musl/copyright ../doc/musl-copyright
mkdir -p "$(dirname "$file")"
rm -rf "$file.doc"
cp -r ../doc "$file.doc"
cp busybox "$file"

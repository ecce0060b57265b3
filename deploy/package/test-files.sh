#!/usr/bin/env bash
# test-files.sh DIST checks the release files of this machine's architecture in DIST, and "make
# install". It starts no daemon. It requires root, containerd, lintian and musl-tools.
set -euo pipefail
dist=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
source deploy/lib.sh
work=$(mktemp -d)
trap '[[ -z ${containerd:-} ]] || { kill "$containerd" && wait "$containerd"; }; rm -rf "$work"' EXIT

(cd "$dist" && sha256sum --quiet --check SHA256SUMS) || die "SHA256SUMS does not match"
version=$(dpkg-deb -f "$dist"/*.deb Version)

# check_tree PREFIX checks the man pages, the licences, the configuration files and the manual's links in an installation.
check_tree() {
    local program page link doc=$1/share/doc/nsqraft
    for program in cmd/*/main.go; do
        program=$(basename "$(dirname "$program")")
        [[ -x $1/bin/$program ]] || die "$1 lacks $program"
        zgrep -qi '^\.SH NAME' "$1/share/man/man1/$program".1* || die "$1 has no man page for $program"
    done
    grep -q '^github.com/hashicorp/raft/LICENSE$' "$doc/THIRD_PARTY_NOTICES" || die "$1 lacks the third-party licences"
    [[ -s $doc/examples/haproxy.cfg && -s $doc/examples/haproxy-tls.cfg ]] || die "$1 lacks the HAProxy configurations"
    diff -r deploy/ansible "$1/share/nsqraft/ansible" || die "$1 lacks the playbook"
    [[ -x $1/share/nsqraft/ansible/drill.sh ]] || die "drill.sh in $1 is not executable"
    (cd "$(mktemp -d -p "$work")" && PATH=$1/bin:$PATH "$1/share/nsqraft/production/configure.sh" nsq{1,2,3}.example.com >/dev/null) ||
        die "the production setup of $1 does not run"
    for page in "$doc"/*.md "$doc"/*/*.md "$doc"/docs/*/*.md; do
        for link in $(grep -o '](\([^)#:]\+\)[)#]' "$page" | sed 's/^](//; s/.$//'); do
            [[ -e $(dirname "$page")/$link ]] || die "$page links to $link, which is not installed"
        done
    done
}
mkdir "$work/archive"
tar -C "$work/archive" --strip-components=1 -xzf "$dist"/*.tar.gz
check_tree "$work/archive"
dpkg-deb -x "$dist"/*.deb "$work/deb"
check_tree "$work/deb/usr"
say "ok: the archive and the package have the programs, the manual and the licences"

[[ ! -e $work/deb/etc ]] || die "the package has files in /etc, which an upgrade would replace"
[[ $(dpkg-deb -f "$dist"/*.deb Depends) == *passwd* ]] || die "the package does not depend on the package of useradd"
tags=$(lintian --allow-root --tags malformed-contact,no-copyright-file,no-changelog,syntax-error-in-debian-changelog,uncompressed-manual-page "$dist"/*.deb) &&
    [[ -z $tags ]] || die "lintian: $tags"
say "ok: the package has the files that Debian requires"

# BusyBox has no bash syntax and few GNU extensions, so it stands in for the tools of macOS.
mkdir "$work/tools" "$work/source"
busybox=$(compat_busybox)
for tool in awk basename dirname find head install mkdir mktemp rm sed sh tr; do ln -s "$busybox" "$work/tools/$tool"; done
tar -c --exclude=./{.git,bin,dist,artefacts,interop} . | tar -C "$work/source" -x
install_without_go() { (umask 077 && PATH=$work/tools sh "$work/source/deploy/package/install.sh" "$work/installed" '/opt/n s&q' 2>&1); }
[[ $(install_without_go) == *"run 'make build' first"* && ! -e $work/installed ]] || die "without Go and bin/, the installer does not explain the problem"
cp -r "$work/archive/bin" "$work/source/"
output=$(install_without_go) || die "install without Go: $output"
installed="$work/installed/opt/n s&q"
diff -r --exclude=systemd "$work/archive" "$installed" || die "the installation differs from the archive"
grep -qF 'ExecStart=/opt/n\x20s&q/bin/nsqd ' "$installed/lib/systemd/system/nsqd.service" || die "the unit does not start the installed nsqd"
say "ok: make install works with a POSIX shell and without Go in PATH"

# A kubelet asks containerd for the fully qualified name, and containerd compares it verbatim.
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n' >"$work/containerd.toml"
containerd --config "$work/containerd.toml" --root "$work/root" --state "$work/state" --address "$work/socket" >"$work/containerd.log" 2>&1 &
containerd=$!
eventually 30 "a private containerd is listening" test -S "$work/socket"
images() { ctr --address "$work/socket" --namespace k8s.io images "$@"; }
for file in "$dist"/*image.tar; do images import --no-unpack "$file"; done
manifests=$(sed -n 's/^ *new\(Name\|Tag\): //p' deploy/kubernetes/kustomization.yaml | paste -sd:)
compose=$(sed -n 's/^NSQRAFT_IMAGE=//p' deploy/compose/.env)
for name in "$manifests" "$compose" nsqraft:compat "nsqraft:${version/+/-}"{,-compat}; do
    images list --quiet | grep -xF "docker.io/library/$name" >/dev/null || die "containerd does not have $name, only: $(images list --quiet)"
done
say "ok: containerd imports the images under the names that the manifests use"

# This go behaves as if a signal killed nfpm, after which "go tool" exits with 0.
mkdir "$work/killing"
printf '#!/bin/sh\nkill -9 $$\n' >"$work/killing/nfpm"
cat >"$work/killing/go" <<END
#!/bin/sh
case "\$*" in
"tool "*" -n nfpm") echo "$work/killing/nfpm" ;;
"tool "*) ;;
*) exec "$(command -v go)" "\$@" ;;
esac
END
chmod +x "$work/killing"/*
status=0
PATH=$work/killing:$PATH deploy/package/package.sh "$work/killed" "linux/$(go env GOARCH)" >/dev/null 2>&1 || status=$?
[[ $status == 137 && -z $(ls -A "$work/killed") ]] || die "package.sh exits with $status or leaves files after nfpm is killed"
say "ok: package.sh fails if nfpm is killed"

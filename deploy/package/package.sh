#!/usr/bin/env bash
# package.sh DIR [GOOS/GOARCH...] builds the release files and SHA256SUMS in DIR: an archive for
# each target and, for Linux, a .deb, an .rpm and an image for "docker load". The output is
# reproducible. The script requires the GNU tools.
#
# BUSYBOX_amd64 and BUSYBOX_arm64 name results of deploy/docker/busybox.sh, by absolute path or
# relative to the repository. Each adds the upstream-compatible image for its architecture.
# MAINTAINER sets the packages' contact address.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(mkdir -p "$1" && cd "$1" && pwd)
shift
(($#)) || set -- linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

VERSION=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' internal/version/version.go)
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
MAINTAINER=${MAINTAINER:-nsqraft developers <maintainers@nsqraft.invalid>}
export VERSION SOURCE_DATE_EPOCH MAINTAINER
rm -f "$out"/nsqraft-"$VERSION"-* "$out/SHA256SUMS" # left by another commit or an interrupted run
work=$(mktemp -d)
# SHA256SUMS is written last. Without it, a step has failed and may have left an incomplete file.
trap 'rm -rf "$work"; [[ -e $out/SHA256SUMS ]] || rm -f "$out"/nsqraft-"$VERSION"-*' EXIT

# The files that Debian policy requires in /usr/share/doc/nsqraft.
export DEBIAN=$work/debian
mkdir "$DEBIAN"
{ cat LICENSE && printf '\nTHIRD_PARTY_NOTICES in this directory has the licences of the included third-party code.\n'; } >"$DEBIAN/copyright"
printf 'nsqraft (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md in this directory.\n\n -- %s  %s\n' \
    "$VERSION" "$MAINTAINER" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$DEBIAN/changelog.gz"

for target; do
    export GOOS=${target%/*} GOARCH=${target#*/} ARCH=${target#*/}
    name=nsqraft-$VERSION-$GOOS-$GOARCH
    echo "$name" >&2
    BINDIR=/usr/local/bin deploy/package/install.sh "$work/$target/" "$name"
    deploy/package/tar.sh "$work/$target" "$name" | gzip -n >"$out/$name.tar.gz"
    [[ $GOOS == linux ]] || continue

    export ROOT=$work/$target/root
    mkdir "$ROOT"
    cp -a "$work/$target/$name" "$ROOT/usr"
    sed -i "s|/usr/local/bin/|/usr/bin/|" "$ROOT"/usr/lib/systemd/system/*.service
    gzip -9n "$ROOT"/usr/share/man/man1/*
    find "$ROOT" "$DEBIAN" -exec touch --date="@$SOURCE_DATE_EPOCH" {} + # nfpm preserves modification times
    # "go tool" exits with 0 if a signal kills the tool, so it only builds nfpm and prints its path.
    nfpm=$(GOOS='' GOARCH='' go tool -modfile=tools/go.mod -n nfpm)
    for kind in deb rpm; do
        "$nfpm" package --config deploy/package/nfpm.yaml --packager $kind --target "$out/$name.$kind" >&2
    done
    # Compose and the Kubernetes manifests use nsqraft:latest.
    tag=nsqraft:${VERSION/+/-} busybox=BUSYBOX_$GOARCH
    BUSYBOX='' deploy/package/image.sh "$ROOT/usr/bin" "$out/$name.image.tar" "$tag" nsqraft:latest
    if [[ ${!busybox:-} ]]; then
        BUSYBOX=${!busybox} deploy/package/image.sh "$ROOT/usr/bin" "$out/$name.compat-image.tar" "$tag-compat" nsqraft:compat
    else
        echo "$busybox is not set; skipping the upstream-compatible image" >&2
    fi
done
cd "$out"
sha256sum nsqraft-"$VERSION"-* >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" .

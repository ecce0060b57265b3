#!/usr/bin/env bash
# package.sh DIR [GOOS/GOARCH...] builds the release files and SHA256SUMS in DIR: an archive for
# each target and, for Linux, a .deb, an .rpm and an image for "docker load". The output is
# reproducible. The script requires GNU tar.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(mkdir -p "$1" && cd "$1" && pwd)
shift
(($#)) || set -- linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

VERSION=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' internal/version/version.go)
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}
export VERSION SOURCE_DATE_EPOCH
rm -f "$out"/nsqraft-"$VERSION"-* "$out/SHA256SUMS" # left by another commit or an interrupted run
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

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
    find "$ROOT" -exec touch --date="@$SOURCE_DATE_EPOCH" {} + # nfpm preserves modification times
    for kind in deb rpm; do
        GOOS='' GOARCH='' go tool -modfile=tools/go.mod nfpm package --config deploy/package/nfpm.yaml --packager $kind --target "$out/$name.$kind" >&2
    done
    deploy/package/image.sh "$ROOT/usr/bin" "nsqraft:${VERSION/+/-}" "$out/$name.image.tar"
done
cd "$out" && sha256sum nsqraft-"$VERSION"-* >SHA256SUMS

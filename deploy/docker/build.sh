#!/bin/sh
# build.sh [NAME:TAG] builds the image and loads it into Docker. The default name is
# nsqraft:latest. The target is Linux on this machine's architecture, or GOARCH if that is set.
# If BUSYBOX names the result of busybox.sh, it builds the upstream-compatible variant, whose
# default name is nsqraft:compat.
set -eu
name=nsqraft:latest
if [ -n "${BUSYBOX:-}" ]; then
    name=nsqraft:compat
    BUSYBOX=$(cd "$(dirname "$BUSYBOX")" && pwd)/$(basename "$BUSYBOX")
fi
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/programs"
CGO_ENABLED=0 GOOS=linux go build -trimpath -ldflags='-s -w' -o "$work/programs/" ./cmd/...
VERSION=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' internal/version/version.go) \
    deploy/package/image.sh "$work/programs" "$work/image.tar" "${1:-$name}"
docker load --quiet --input "$work/image.tar"

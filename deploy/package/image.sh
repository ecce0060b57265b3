#!/bin/sh
# image.sh PROGRAMS FILE NAME:TAG... builds an image for GOARCH from PROGRAMS, a directory of
# statically linked binaries. FILE is both an archive for "docker load" and an OCI image layout.
# If BUSYBOX names the result of deploy/docker/busybox.sh for GOARCH, it builds the
# upstream-compatible variant.
set -eu
cd "$(dirname "$0")/../.."
programs=$1 file=$2
shift 2
arch=$(go env GOARCH)

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
deploy/docker/root.sh "$programs" "$root"
if [ -n "${BUSYBOX:-}" ]; then
    # Alpine has these two commands in addition to BusyBox.
    build() { CGO_ENABLED=0 GOOS=linux go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$root/usr/bin/$1" "$2"; }
    build getent ./deploy/internal/getent
    build ssl_client ./deploy/internal/sslclient
fi
GOOS='' GOARCH='' CGO_ENABLED=0 go run -trimpath ./deploy/internal/image -arch "$arch" -busybox "${BUSYBOX:-}" \
    -version "${VERSION:-dev}" -revision "$(git rev-parse HEAD 2>/dev/null || echo unknown)" "$root" "$@" >"$file"

#!/usr/bin/env bash
# go-image.sh NAME creates a build image from the local Go toolchain, for hosts that cannot
# pull one. Use it with: GO_IMAGE=NAME docker compose up. The image includes the required
# modules and their entries in the local build cache.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
mkdir -p "$root"/{bin,tmp,cache,usr/bin}
goroot=$(go env GOROOT) cache=$(go env GOCACHE)

GOPROXY="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)" GOMODCACHE=$root/go/pkg/mod GOFLAGS=-modcacherw go mod download

# Go's build cache stores a package as a file HASH-d and an index file *-a that refers to it.
compiled=$(CGO_ENABLED=0 go list -trimpath -export -deps -f '{{.Export}}' ./cmd/... | sed -n 's|.*/\(.*\)-d$|\1|p')
{
    sed 's|^\(..\).*|\1/&-d|' <<<"$compiled"
    cd "$cache" && grep -rlF -f <(echo "$compiled") --include='*-a' .
} | tar -C "$cache" -c -T - | tar -C "$root/cache" -x

# The tools that root.sh runs, with their shared libraries.
for tool in sh basename cp ln mkdir; do
    command -v $tool
    ldd "$(command -v $tool)" | grep -o '/[^ ]*'
done | sort -u | sed 's|^/||' | tar -C / -c -h -T - | tar -C "$root" -x
[[ -e $root/bin/sh ]] || ln -s ../usr/bin/sh "$root/bin/sh"

tar -c --exclude='download/*.zip' --exclude="${goroot#/}"/{api,test} -C "$root" . -C / "${goroot#/}" |
    docker import --change "LABEL nsqraft.go-image=$1" --change "ENV PATH=$goroot/bin:/usr/bin:/bin GOPATH=/go GOCACHE=/cache GOPROXY=off" - "$1" >/dev/null

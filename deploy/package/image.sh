#!/usr/bin/env bash
# image.sh PROGRAMS NAME:TAG FILE builds a minimal image for GOARCH from PROGRAMS, a directory of
# statically linked binaries. FILE is both an archive for "docker load" and an OCI image layout.
set -euo pipefail
cd "$(dirname "$0")/../.."
programs=$1 tag=$2 file=$3
: "${GOARCH:=$(go env GOARCH)}"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root blobs=$work/layout/blobs/sha256
mkdir -p "$work/data"/{data,tmp} "$blobs"
deploy/docker/root.sh "$programs" "$root"

# add FILE moves the file to the blob directory and prints its digest and size as JSON fields.
add() {
    local sum size
    sum=$(sha256sum "$1" | cut -d' ' -f1)
    size=$(stat -c %s "$1")
    mv "$1" "$blobs/$sum"
    printf '"digest":"sha256:%s","size":%d' "$sum" "$size"
}
layer() { # FILE: adds the file as a layer and records its uncompressed digest
    diffs+=("\"sha256:$(sha256sum "$1" | cut -d' ' -f1)\"")
    gzip -n "$1"
    layers+=("{\"mediaType\":\"application/vnd.oci.image.layer.v1.tar+gzip\",$(add "$1.gz")}")
}
list() { local IFS=,; echo "$*"; }

diffs=() layers=()
deploy/package/tar.sh "$root" bin etc usr $(cd "$root" && find . -maxdepth 1 -type l -printf '%P\n' | sort) >"$work/programs.tar"
layer "$work/programs.tar"
# Writable directories. A named volume inherits the owner of the directory that it is
# first mounted on.
OWNER=65532 deploy/package/tar.sh "$work/data" data tmp >"$work/data.tar"
layer "$work/data.tar"

revision=$(git rev-parse HEAD 2>/dev/null || echo unknown)
cat >"$work/config" <<JSON
{"created":"$(date -u -d "@${SOURCE_DATE_EPOCH:-0}" +%FT%TZ)","architecture":"$GOARCH","os":"linux","config":{
"User":"65532:65532","WorkingDir":"/data","Env":["PATH=/usr/local/bin:/bin","ZONEINFO=/etc/zoneinfo.zip"],"Cmd":["/nsqlookupd"],"StopSignal":"SIGTERM",
"ExposedPorts":{"4150/tcp":{},"4151/tcp":{},"4160/tcp":{},"4161/tcp":{},"4162/tcp":{},"4171/tcp":{}},
"Labels":{"org.opencontainers.image.title":"nsqraft","org.opencontainers.image.description":"Drop-in replacement for NSQ with a replicated, fault-tolerant lookup service",
"org.opencontainers.image.licenses":"MIT","org.opencontainers.image.version":"${VERSION:-dev}","org.opencontainers.image.revision":"$revision"}},
"rootfs":{"type":"layers","diff_ids":[$(list "${diffs[@]}")]}}
JSON
config=$(add "$work/config")
printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{"mediaType":"application/vnd.oci.image.config.v1+json",%s},"layers":[%s]}' \
    "$config" "$(list "${layers[@]}")" >"$work/manifest"
manifest=$(add "$work/manifest")
printf '{"schemaVersion":2,"manifests":[{"mediaType":"application/vnd.oci.image.manifest.v1+json",%s,"annotations":{"org.opencontainers.image.ref.name":"%s"}}]}' \
    "$manifest" "$tag" >"$work/layout/index.json"
echo '{"imageLayoutVersion":"1.0.0"}' >"$work/layout/oci-layout"
# blob DESCRIPTOR prints the path of the blob that the manifest descriptor refers to.
blob() { sed 's|.*"sha256:\([0-9a-f]*\)".*|"blobs/sha256/\1"|' <<<"$1"; }
printf '[{"Config":%s,"RepoTags":["%s"],"Layers":[%s]}]' "$(blob "$config")" "$tag" "$(list "$(blob "${layers[0]}")" "$(blob "${layers[1]}")")" >"$work/layout/manifest.json"
deploy/package/tar.sh "$work/layout" blobs index.json manifest.json oci-layout >"$file"

#!/usr/bin/env bash
# build.sh [NAME:TAG] builds the image and loads it into Docker. The default name is
# nsqraft:latest. The target is Linux on this machine's architecture, or GOARCH if that is set.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/programs"
version=$(GOOS='' GOARCH='' CGO_ENABLED=0 go run -trimpath ./cmd/nsqd --version)
CGO_ENABLED=0 GOOS=linux go build -trimpath -ldflags='-s -w' -o "$work/programs/" ./cmd/...
VERSION=$(grep -o 'v[0-9][^ ]*' <<<"$version" | head -n 1) deploy/package/image.sh "$work/programs" "${1:-nsqraft:latest}" "$work/image.tar"
docker load --quiet --input "$work/image.tar"

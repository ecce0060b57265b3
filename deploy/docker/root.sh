#!/bin/sh
# root.sh PROGRAMS DIR creates the root file system of a minimal image in DIR. PROGRAMS is a
# directory of statically linked binaries.
set -eu
programs=$1 root=$2
mkdir -p "$root/bin" "$root/etc/ssl/certs" "$root/usr/local/bin"
# Use the paths of the upstream image, because Compose files contain "command: /nsqlookupd".
for program in "$programs"/*; do
    name=$(basename "$program")
    cp "$program" "$root/usr/local/bin/"
    ln -s "../usr/local/bin/$name" "$root/bin/$name"
    ln -s "usr/local/bin/$name" "$root/$name"
done
# Time zone data, because nsq_to_file names files by local time.
cp "$(go env GOROOT)/lib/time/zoneinfo.zip" "$root/etc/zoneinfo.zip"
# The root CAs that nsq_to_http and nsqadmin trust for HTTPS.
GOOS='' GOARCH='' CGO_ENABLED=0 go run -trimpath ./deploy/docker/authorities >"$root/etc/ssl/certs/ca-certificates.crt"
echo 'nsq:x:65532:65532:nsq:/data:/sbin/nologin' >"$root/etc/passwd"
echo 'nsq:x:65532:' >"$root/etc/group"

#!/bin/sh
# root.sh PROGRAMS DIR creates the root file system of a minimal image in DIR. PROGRAMS is a
# directory of statically linked binaries.
set -eu
programs=$1 root=$2
mkdir -p "$root/bin" "$root/etc/ssl/certs" "$root/usr/local/bin" "$root/usr/share/doc/nsqraft"
# Use the paths of the upstream image, because Compose files contain "command: /nsqlookupd".
for program in "$programs"/*; do
    name=$(basename "$program")
    cp "$program" "$root/usr/local/bin/"
    ln -s "../usr/local/bin/$name" "$root/bin/$name"
    ln -s "usr/local/bin/$name" "$root/$name"
done
cp LICENSE THIRD_PARTY_NOTICES "$root/usr/share/doc/nsqraft/"
# The root CAs that nsq_to_http and nsqadmin trust for HTTPS.
GOOS='' GOARCH='' CGO_ENABLED=0 go run -trimpath ./deploy/docker/authorities >"$root/etc/ssl/certs/ca-certificates.crt"
printf '%s\n' root:x:0:0:root:/root:/bin/sh nsq:x:65532:65532:nsq:/data:/sbin/nologin >"$root/etc/passwd"
printf '%s\n' root:x:0: nsq:x:65532: >"$root/etc/group"

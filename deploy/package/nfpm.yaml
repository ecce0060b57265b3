# Defines the .deb and .rpm packages. package.sh sets the variables.
name: nsqraft
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The developers of nsqraft
description: |
  NSQ with a replicated, fault-tolerant lookup service.
  Includes nsqlookupd, nsqd, nsqadmin, nsqctl, nsqdrill and the utilities. Flags,
  ports, protocols and file formats are compatible with upstream NSQ.
license: MIT
contents:
  - src: ${ROOT}/usr
    dst: /usr
    type: tree
    expand: true
  - src: deploy/systemd/nsqlookupd.default
    dst: /etc/default/nsqlookupd
    type: config|noreplace
    file_info: {mode: 0644}
  - src: deploy/systemd/nsqd.default
    dst: /etc/default/nsqd
    type: config|noreplace
    file_info: {mode: 0644}
  - src: deploy/systemd/nsqadmin.default
    dst: /etc/default/nsqadmin
    type: config|noreplace
    file_info: {mode: 0644}
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
rpm:
  buildhost: localhost # the default, the build host's name, is not reproducible

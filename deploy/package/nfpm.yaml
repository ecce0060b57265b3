# Defines the .deb and .rpm packages. package.sh sets the variables.
name: nsqraft
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: ${MAINTAINER}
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
  - src: ${DEBIAN}/*
    dst: /usr/share/doc/nsqraft/
    packager: deb
    expand: true
    file_info: {mode: 0644}
  # These files may contain tokens. systemd reads them as root. The .deb creates them in
  # postinstall.sh, because dpkg would replace a conffile or interrupt the upgrade with a question.
  - src: deploy/systemd/nsqlookupd.default
    dst: /etc/default/nsqlookupd
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0600}
  - src: deploy/systemd/nsqd.default
    dst: /etc/default/nsqd
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0600}
  - src: deploy/systemd/nsqadmin.default
    dst: /etc/default/nsqadmin
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0600}
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
overrides: # depends names the package that provides useradd
  deb:
    depends: [passwd]
    scripts:
      postremove: deploy/package/postremove-deb.sh
  rpm:
    depends: [/usr/sbin/useradd]
    scripts:
      preinstall: deploy/package/preinstall-rpm.sh
rpm:
  buildhost: localhost # the default, the build host's name, is not reproducible

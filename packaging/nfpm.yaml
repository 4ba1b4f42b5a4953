# What the packages have, and where. release.sh calls nfpm in a directory with the files that are named here, once for each format.
name: pollux
arch: amd64
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
release: "1"
section: admin
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  Keep virtual machines running when their host dies
  Pollux mirrors a running KVM guest to a second host, checkpoint by checkpoint.
  When the first host dies the second one continues with the guest, and nobody
  who talks to it loses a reply, an acknowledged write or a connection.
  It needs no shared storage. A third small machine, the witness, has this
  package too.
umask: 0o022
scripts:
  postinstall: postinstall
  preremove: preremove
  postremove: postremove
contents:
  - src: root/
    dst: /
    type: tree
  - src: pollux.toml.example
    dst: /etc/pollux/pollux.toml.example
    type: config
  - src: needrestart.conf
    dst: /etc/needrestart/conf.d/pollux.conf
    type: config
    packager: deb
  - src: copyright
    dst: /usr/share/doc/pollux/copyright
    packager: deb
  - src: changelog.Debian.gz
    dst: /usr/share/doc/pollux/changelog.Debian.gz
    packager: deb
  - src: LICENSE
    dst: /usr/share/licenses/pollux/LICENSE
    type: license
    packager: rpm
  - src: lintian-overrides
    dst: /usr/share/lintian/overrides/pollux
    packager: deb
  - src: _pollux
    dst: /usr/share/zsh/vendor-completions/_pollux
    packager: deb
  - src: _pollux
    dst: /usr/share/zsh/site-functions/_pollux
    packager: rpm
overrides:
  deb:
    recommends: [ovmf, seabios, qemu-utils, swtpm]
    suggests: [fence-agents, redis-tools, ntfs-3g, libwin-hivex-perl, mtools, xorriso, virt-v2v, nbdkit, guestfish]
  rpm:
    recommends: [edk2-ovmf, seabios-bin, seavgabios-bin, qemu-img, swtpm]
    suggests: [fence-agents-all, libguestfs]
rpm:
  summary: Keep virtual machines running when their host dies
  buildhost: localhost

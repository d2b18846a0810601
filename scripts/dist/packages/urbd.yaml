# The package urbd: what "make install" puts on a machine, from the folder $ROOT.
# make packages fills in the rest.
name: urbd
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: admin
priority: optional
maintainer: The urbd project <https://github.com/urbd/urbd>
vendor: The urbd project
homepage: https://github.com/urbd/urbd
license: Apache-2.0
description: |
  Replicated block devices without a kernel module
  urbd keeps block devices equal on two or more machines. Its configuration,
  commands, meta data and packets are DRBD's.
recommends:
  - kmod
  - restic
  - fuse3
contents:
  - src: ${ROOT}/usr
    dst: /usr
    type: tree
    expand: true
scripts:
  postinstall: scripts/dist/packages/installed
  preremove: scripts/dist/packages/remove
  postremove: scripts/dist/packages/removed

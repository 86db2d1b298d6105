# The deb and the rpm. `pack` sets the variables and stages the sources.
# The data directory is not listed, so that no package manager ever deletes it.
name: isonomia
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
release: 1
section: admin
priority: optional
maintainer: ${MAINTAINER}
homepage: https://github.com/isonomia-mesh/isonomia
license: Apache-2.0
description: |-
  deploy services with their data onto a group of machines
  Every machine runs the same program. Any of them accepts a deployment, and
  the work goes on when one of them fails. This package has the agent and the
  command line.
recommends: [ca-certificates]
suggests: [runc]
umask: 0o022
contents:
  - { src: files/isonomia, dst: /usr/bin/isonomia }
  - { src: packaging/isonomia.service, dst: /usr/lib/systemd/system/isonomia.service, file_info: { mode: 0644 } }
  - { dst: /etc/isonomia, type: dir }
  - { src: packaging/agent.hcl, dst: /etc/isonomia/agent.hcl, type: config|noreplace, file_info: { mode: 0644 } }
  - { src: files/man1/*, dst: /usr/share/man/man1/ }
  - { src: files/completions/isonomia.bash, dst: /usr/share/bash-completion/completions/isonomia }
  - { src: files/completions/isonomia.fish, dst: /usr/share/fish/vendor_completions.d/isonomia.fish }
  - { src: files/docs, dst: /usr/share/doc/isonomia, type: tree }
  - { src: changelog.gz, dst: /usr/share/doc/isonomia/changelog.gz }
  - { dst: /usr/share/licenses/isonomia, type: dir }
  - { src: files/THIRD-PARTY-LICENSES.txt, dst: /usr/share/licenses/isonomia/THIRD-PARTY-LICENSES.txt }

  - { packager: deb, src: files/completions/isonomia.zsh, dst: /usr/share/zsh/vendor-completions/_isonomia }
  - { packager: deb, src: changelog.Debian.gz, dst: /usr/share/doc/isonomia/changelog.Debian.gz }
  - { packager: deb, src: packaging/copyright, dst: /usr/share/doc/isonomia/copyright, file_info: { mode: 0644 } }
  - { packager: deb, src: packaging/lintian-overrides, dst: /usr/share/lintian/overrides/isonomia, file_info: { mode: 0644 } }

  - { packager: rpm, src: files/completions/isonomia.zsh, dst: /usr/share/zsh/site-functions/_isonomia }
  - { packager: rpm, src: files/LICENSE, dst: /usr/share/licenses/isonomia/LICENSE, type: license }
scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove
deb:
  compression: ${DEB_COMPRESSION}
rpm:
  compression: ${RPM_COMPRESSION}
  buildhost: localhost
overrides:
  rpm:
    depends: [/bin/sh]

# The deb and rpm packages. The script build generates the files in dist/.stage.
name: poplin
version: ${VERSION}
version_schema: none
release: 1
arch: ${GOARCH}
section: net
maintainer: The Poplin authors <poplin-net@users.noreply.github.com>
homepage: https://github.com/poplin-net/poplin
license: Apache-2.0
description: |
  pod and service network for hosts without Kubernetes
  Poplin gives plain Linux hosts the network that Kubernetes gives its nodes:
  pods with addresses of their own, an overlay between the hosts, Services,
  load-balancer addresses, DNS and Ingresses. The configuration is a directory
  of files.
depends: [systemd]
overrides: # for poplin sync
  deb: {depends: [systemd], recommends: [git, openssh-client, ca-certificates], suggests: [gpg]}
  rpm: {depends: [systemd], recommends: [git-core, openssh-clients, ca-certificates], suggests: [gnupg2]}
umask: 0o022
rpm: {buildhost: localhost}
scripts:
  postinstall: systemd/package/postinstall
  preremove: systemd/package/preremove
  postremove: systemd/package/postremove
contents:
- {src: dist/.stage/poplin, dst: /usr/bin/poplin}
- {src: dist/.stage/poplin-ingress, dst: /usr/bin/poplin-ingress}
- {src: dist/.stage/poplin-notify, dst: /usr/bin/poplin-notify}
- {src: dist/.stage/poplin-deploy, dst: /usr/bin/poplin-deploy}
- {src: ../../bin/poplin, dst: /usr/libexec/netavark/poplin, type: symlink}
- {src: systemd/poplin.env, dst: /etc/poplin/poplin.env, type: config|noreplace}
- {src: systemd/rt_protos.d/*, dst: /etc/iproute2/rt_protos.d/, type: config|noreplace}
- {src: systemd/*.service, dst: /usr/lib/systemd/system/}
- {src: systemd/nftables.service.d/*, dst: /usr/lib/systemd/system/nftables.service.d/}
- {src: systemd/podman-restart.service.d/*, dst: /usr/lib/systemd/system/podman-restart.service.d/}
- {src: systemd/libpod-.scope.d/*, dst: /usr/lib/systemd/system/libpod-.scope.d/}
- {src: systemd/network/*, dst: /usr/lib/systemd/network/}
- {src: systemd/networkd.conf.d/*, dst: /usr/lib/systemd/networkd.conf.d/}
- {src: systemd/NetworkManager/conf.d/*, dst: /usr/lib/NetworkManager/conf.d/}
- {src: systemd/modules-load.d/*, dst: /usr/lib/modules-load.d/}
- {src: systemd/sysctl.d/*, dst: /usr/share/poplin/}
- {src: systemd/systemd-sysctl.service.d/*, dst: /usr/lib/systemd/system/systemd-sysctl.service.d/}
- {src: systemd/sysusers.d/*, dst: /usr/lib/sysusers.d/}
- {src: systemd/tmpfiles.d/*, dst: /usr/lib/tmpfiles.d/}
- {src: systemd/prometheus/*, dst: /usr/share/poplin/}
- {src: dist/.stage/man/*, dst: /usr/share/man/man1/}
- {src: dist/.stage/doc, dst: /usr/share/doc/poplin, type: tree}
- {src: dist/.stage/bash, dst: /usr/share/bash-completion/completions/poplin}
- {src: dist/.stage/fish, dst: /usr/share/fish/vendor_completions.d/poplin.fish}
- {src: dist/.stage/zsh, dst: /usr/share/zsh/vendor-completions/_poplin, packager: deb}
- {src: dist/.stage/zsh, dst: /usr/share/zsh/site-functions/_poplin, packager: rpm}
- {dst: /usr/share/poplin, type: dir, packager: rpm} # rpm removes only the directories that it lists
- {dst: /usr/share/licenses/poplin, type: dir, packager: rpm}
- {src: LICENSE, dst: /usr/share/licenses/poplin/LICENSE, type: license, packager: rpm}
- {src: systemd/package/copyright, dst: /usr/share/doc/poplin/copyright, packager: deb}
- {src: dist/.stage/changelog.Debian.gz, dst: /usr/share/doc/poplin/changelog.Debian.gz, packager: deb}
- {src: systemd/package/lintian-overrides, dst: /usr/share/lintian/overrides/poplin, packager: deb}

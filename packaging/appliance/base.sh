#!/bin/sh
# Makes Debian's part of the appliance in the directory $1, without anything that belongs to one machine or to the one that builds it.
# MIRROR: where the packages come from.
set -eu
here=$(dirname "$0")
suite=trixie
ovmf=bookworm # see ovmf.pref
mirror=${MIRROR:-http://deb.debian.org}
parts='main non-free-firmware'

# shellcheck disable=SC2016 # the hooks' $1 is the new root
mmdebstrap --mode=root --variant=apt --architectures=amd64 --include="$(sed '/^#/d' "$here/packages" | xargs)" \
	--dpkgopt='path-exclude=/usr/share/locale/*' --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/info/*' \
	--setup-hook='mkdir -p "$1/etc/initramfs-tools/hooks"' \
	--setup-hook="install -m 755 '$here/medium/modules.sh' \"\$1/etc/initramfs-tools/hooks/medium\"" \
	--setup-hook="install -D -m 644 '$here/ovmf.pref' \"\$1/etc/apt/preferences.d/ovmf.pref\"" \
	--customize-hook='cd "$1" && rm -f etc/initramfs-tools/hooks/medium etc/ssh/ssh_host_* etc/hostname etc/apt/sources.list \
		etc/resolv.conf etc/.resolv.conf.* var/lib/dbus/machine-id var/lib/systemd/random-seed var/lib/systemd/credential.secret' \
	"$suite" "$1" \
	"deb $mirror/debian $suite $parts" "deb $mirror/debian $suite-updates $parts" "deb $mirror/debian-security $suite-security $parts" \
	"deb $mirror/debian $ovmf main" "deb $mirror/debian-security $ovmf-security main"

: >"$1/etc/machine-id"
ln -s ../run/systemd/resolve/stub-resolv.conf "$1/etc/resolv.conf"
cat >"$1/etc/apt/sources.list.d/debian.sources" <<END
Types: deb
URIs: http://deb.debian.org/debian
Suites: $suite $suite-updates
Components: $parts
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://security.debian.org/debian-security
Suites: $suite-security
Components: $parts
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://deb.debian.org/debian
Suites: $ovmf
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://security.debian.org/debian-security
Suites: $ovmf-security
Components: main
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg
END

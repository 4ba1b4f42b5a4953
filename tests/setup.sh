#!/bin/sh
# Installs what the demo or the tests need on a bare Debian machine, and only what is missing.
# Usage: setup.sh go|demo|emulator|bench|bulk|test|parts|release|appliance|lab|night|v2v|model. Without root it says what to run and fails if the demo can't do without.
set -eu

missing=
need() { # need COMMAND PACKAGE
	PATH="$PATH:/usr/sbin:/sbin" command -v "$1" >/dev/null 2>&1 && return
	case " $missing " in *" $2 "*) ;; *) missing="$missing $2" ;; esac
}

# What an operator has: a browser, and a mail server.
night() {
	need redis-cli redis-tools
	need chromium chromium
	[ -e /usr/lib/python3/dist-packages/aiosmtpd ] || missing="$missing python3-aiosmtpd"
}

# An emulated host without disks or networks, as the demo uses it.
emulator() {
	need qemu-system-x86_64 qemu-system-x86
	need busybox busybox-static
	need xz xz-utils
	need ldd libc-bin
	# The emulator of other CPUs is built from source.
	case "${POLLUX_LAB_HOST:-amd}" in amd | kvm) ;; *)
		need g++ g++
		need make make
		;;
	esac
}

case "${1:-}" in
go)
	# Go 1.21 and later fetch the version that go.mod names. Earlier ones fail with a message that names none.
	wanted=$(sed -n 's/^go \([0-9]*\.[0-9]*\).*/\1/p' "$(dirname "$0")/../go.mod")
	has=$("${2:-go}" env GOVERSION 2>/dev/null) || has=
	case "$has" in
	"") echo "Go is missing: install Go $wanted or later from https://go.dev/dl" >&2; exit 1 ;;
	go1.?|go1.?.*|go1.1?|go1.1?.*|go1.20|go1.20.*)
		echo "this is $has, and Pollux needs Go $wanted: install it from https://go.dev/dl, or any Go from 1.21 on, which fetches it by itself" >&2
		exit 1
		;;
	esac
	exit 0
	;;
demo)
	need redis-benchmark redis-tools
	;;
emulator)
	need redis-benchmark redis-tools
	emulator
	;;
bench)
	need redis-benchmark redis-tools
	# A guest with a stock kernel.
	need busybox busybox-static
	need xz xz-utils
	;;
bulk)
	need iperf3 iperf3
	need fio fio
	need curl curl
	need openssl openssl
	;;
test)
	need redis-benchmark redis-tools
	need ip iproute2
	need iptables iptables # what filters the frames of guests on other people's hosts
	need nft nftables
	need python3 python3 # the auditor's verifier
	need gcc gcc        # the race detector, and the ledger's image
	need ld binutils
	need iasl acpica-tools
	[ -e /usr/share/OVMF/OVMF_CODE_4M.fd ] || missing="$missing ovmf"
	[ -e /usr/share/seabios/bios-256k.bin ] || missing="$missing seabios"
	need age age
	need swtpm swtpm
	need mke2fs e2fsprogs
	need mkfs.xfs xfsprogs
	need mkfs.btrfs btrfs-progs
	need nbdcopy libnbd-bin
	need qemu-img qemu-utils
	# The C library's headers come apart from the compiler.
	[ -e /usr/include/stdlib.h ] || case " $missing " in *" libc6-dev "*) ;; *) missing="$missing libc6-dev" ;; esac
	;;
parts)
	need prometheus prometheus # has promtool
	need slapd slapd
	need fence_dummy fence-agents
	need redis-server redis-server
	# Backup programs.
	need restic restic
	need nbdcopy libnbd-bin
	need qemu-nbd qemu-utils
	# Single files of backups. libguestfs needs a kernel for its appliance.
	need guestfish guestfish
	ls /boot/vmlinuz-* >/dev/null 2>&1 || missing="$missing linux-image-cloud-amd64"
	need ansible-playbook ansible-core
	# Proxies in front of the console.
	need nginx nginx
	need apache2 apache2
	need haproxy haproxy
	need caddy caddy
	night
	# VNC viewers.
	need gvnccapture gvncviewer
	[ -e /usr/share/perl5/Net/VNC.pm ] || missing="$missing libnet-vnc-perl"
	# Receivers of alerts.
	need rsyslogd rsyslog
	need snmptrapd snmptrapd
	[ -e /usr/lib/rsyslog/lmnsd_gtls.so ] || [ -e /usr/lib/x86_64-linux-gnu/rsyslog/lmnsd_gtls.so ] || missing="$missing rsyslog-gnutls"
	# What checks messages for collectors: the published schemas come from npm, and DICOM's is in RELAX NG.
	need npm npm
	need jing jing
	# Phony disks of Windows: what puts drivers into them, and what reads these back.
	need ntfscp ntfs-3g
	need hivexregedit libwin-hivex-perl
	need mcopy mtools
	need xorriso xorriso
	need sfdisk fdisk
	need qemu-img qemu-utils
	need fls sleuthkit
	need reglookup reglookup
	# Packages, and a Debian with systemd that they are installed on.
	need lintian lintian
	need mmdebstrap mmdebstrap
	need systemd-nspawn systemd-container
	need gpg gnupg
	need apt-ftparchive apt-utils
	need createrepo_c createrepo-c
	need rpmsign rpm
	;;
release)
	need gpg gnupg
	need apt-ftparchive apt-utils
	need createrepo_c createrepo-c
	need rpmsign rpm
	;;
appliance)
	need mmdebstrap mmdebstrap
	need mksquashfs squashfs-tools
	need xorriso xorriso
	need mkfs.vfat dosfstools
	need mcopy mtools
	need cpio cpio
	;;
lab)
	emulator
	need qemu-img qemu-utils
	need mke2fs e2fsprogs
	# The guest images.
	need debootstrap debootstrap
	need mmdebstrap mmdebstrap
	need sfdisk fdisk
	need mcopy mtools
	# Guests that boot through firmware, and from disks of their own.
	need mkfs.vfat dosfstools
	need grub-mkstandalone grub-common
	need xorriso xorriso # installation media
	need gvnccapture gvncviewer # screens
	[ -e /usr/lib/grub/i386-pc ] || missing="$missing grub-pc-bin"
	[ -e /usr/share/seabios/vgabios-ramfb.bin ] || missing="$missing seabios"
	[ -e /usr/lib/grub/x86_64-efi ] || missing="$missing grub-efi-amd64-bin"
	[ -e /usr/share/OVMF/OVMF_CODE_4M.fd ] || missing="$missing ovmf"
	need swtpm swtpm
	[ -e /usr/lib/ipxe/ipxe.lkrn ] || missing="$missing ipxe"
	need ssh-keygen openssh-client
	;;
night)
	night
	;;
v2v)
	need guestfish guestfish
	need virt-v2v-in-place virt-v2v
	need nbdkit nbdkit
	ls /boot/vmlinuz-* >/dev/null 2>&1 || missing="$missing linux-image-cloud-amd64" # for their appliance
	;;
model)
	need spin spin
	need gcc gcc
	[ -e /usr/include/stdlib.h ] || missing="$missing libc6-dev"
	;;
*)
	echo "usage: $0 go|demo|emulator|bench|bulk|test|parts|release|appliance|lab|night|v2v|model" >&2
	exit 2
	;;
esac

# Another job may have unpacked these programs, and still be installing what they need.
lock=/run/lock/pollux-setup
[ ! -r $lock ] || flock $lock true
[ -n "$missing" ] || exit 0
if [ "$(id -u)" -ne 0 ]; then
	echo "missing:$missing; as root run: apt-get install -y --no-install-recommends$missing" >&2
	[ "$1" = test ] && exit 0 # those tests are skipped, and say so
	exit 1
fi
# A job can be stopped at any moment, and an interrupted dpkg needs a manual repair. So the installation leaves the job's process group.
[ -z "${POLLUX_JOB:-}" ] || exec env -u POLLUX_JOB setsid --fork --wait sh "$0" "$@"
export DEBIAN_FRONTEND=noninteractive
# Goals may run side by side, and `apt-get update` waits for no other one.
exec 9>$lock
flock 9
if [ "$1" = parts ] && [ ! -e /usr/sbin/policy-rc.d ]; then
	# The tests start these servers themselves; none is to run beside them.
	trap 'rm -f /usr/sbin/policy-rc.d' EXIT
	printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
	chmod 755 /usr/sbin/policy-rc.d
fi
apt-get update -q 9>&-
# Another apt may run, as the one that installs a new machine's updates.
# shellcheck disable=SC2086 # a list of words
apt-get install -q -y --no-install-recommends -o DPkg::Lock::Timeout=300 $missing 9>&-

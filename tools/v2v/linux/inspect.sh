# Runs in the guest's root file system, with its own tools, and prints one word for each finding about its newest kernel.
PATH=/usr/sbin:/usr/bin:/sbin:/bin
for version in $(ls /lib/modules | sort -V); do
	case $version in *debug*) continue ;; esac
	for file in /boot/initrd.img-$version /boot/initramfs-$version.img /boot/initrd-$version /boot/initrd-$version.img; do
		if [ -f "$file" ]; then kernel=$version initramfs=$file; fi
	done
done
[ -n "$kernel" ] || { echo "no initramfs found in /boot" >&2; exit 1; }
listing=$(lsinitramfs "$initramfs" || lsinitrd "$initramfs" || zcat "$initramfs" | cpio -t) 2>/dev/null
[ -n "$listing" ] || { echo "cannot list $initramfs" >&2; exit 1; }

drivers() {
	cat - "/lib/modules/$kernel/modules.builtin" 2>/dev/null | sed -nr "s,.*/(virtio_(pci|blk|net)|ahci|sd_mod|nvme|e1000e)\.ko.*,$1=\1,p" | sort -u
}
uses() {
	word=$1 pattern=$2
	shift 2
	if grep -sqE "^[^#]*$pattern" "$@"; then echo "$word"; fi
}
echo "kernel=$kernel"
echo "$listing" | drivers boot
find "/lib/modules/$kernel/" -name '*.ko*' | drivers installed
for prefix in sd vd; do
	uses names=$prefix "/dev/$prefix[a-z]" /etc/fstab /etc/crypttab
	uses names=$prefix "root=/dev/$prefix" /boot/grub*/grub.c* /boot/grub/menu.lst /boot/efi/EFI/*/grub.c* /boot/loader/entries/*
done
uses names=hardware '/dev/(disk/by-path/|disk/by-id/(scsi|ata|wwn|nvme)-|xvd|hd[a-z]|nvme)' /etc/fstab /etc/crypttab
uses lvm-devices 'IDTYPE=(sys_wwid|wwid_|sys_serial)' /etc/lvm/devices/system.devices
uses linux16 'linux16 ' /boot/efi/EFI/*/grub.cfg

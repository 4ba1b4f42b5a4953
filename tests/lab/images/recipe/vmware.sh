# A server as installed under VMware: Debian's ordinary kernel, GRUB's tools, and a network configuration that names the NIC by its slot.
# Drivers that no hypervisor needs are left out, because every module slows down the emulated steps.
cat >/etc/dpkg/dpkg.cfg.d/modules <<'END'
path-exclude=/lib/modules/*/kernel/drivers/*.ko
path-exclude=/lib/modules/*/kernel/fs/*/*.ko
path-exclude=/lib/modules/*/kernel/net/*.ko
path-exclude=/lib/modules/*/kernel/sound/*.ko
path-exclude=/lib/modules/*/kernel/arch/*.ko
END
for module in 'virtio*' '*failover' ahci libahci libata scsi_mod scsi_common sd_mod vmw_pvscsi vmxnet3 e1000e button evdev \
	ext4 jbd2 fat vfat nls_ascii nls_cp437 efivarfs autofs4; do
	echo "path-include=/lib/modules/*/$module.ko"
done >>/etc/dpkg/dpkg.cfg.d/modules
rm /boot/grub/grub.cfg # or the kernel's package would update it, which needs the disk
apt-get -q -y purge 'linux-image-*cloud*'
printf '%s\n' vmw_pvscsi sd_mod ext4 crc32c_generic >/etc/initramfs-tools/modules
apt-get -q -y install linux-image-amd64 grub2-common grub-pc-bin
: >/etc/initramfs-tools/modules

sed -i 's/^Type=ether/Name=ens192/' /etc/systemd/network/lab.network
cat >/etc/default/grub <<END
GRUB_TIMEOUT=0
GRUB_TERMINAL=serial
GRUB_SERIAL_COMMAND="serial --unit=0 --speed=115200"
GRUB_DISABLE_RECOVERY=true
GRUB_CMDLINE_LINUX="console=ttyS0 quiet panic=-1 nowatchdog$NOXSAVE mitigations=off cryptomgr.notests"
END

# Process 1 of the boot under QEMU that completes the installation.
cat >/prepare <<'END'
#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin
if [ "$firmware" = bios ]; then
	find /lib/modules -name '*virtio*.ko' -delete
	depmod
	sed -i s/MODULES=list/MODULES=most/ /etc/initramfs-tools/conf.d/lab
	echo '/dev/sda1 / ext4 errors=remount-ro 0 1' >/etc/fstab
	grub-install --target=i386-pc /dev/sda
else
	sed -i s/MODULES=list/MODULES=dep/ /etc/initramfs-tools/conf.d/lab
	printf '%s\n' '/dev/sda2 / ext4 errors=remount-ro 0 1' '/dev/sda1 /boot/efi vfat umask=0077 0 0' >/etc/fstab
	mkdir /boot/efi
	mount /boot/efi
	rm -r /boot/efi/EFI/BOOT
	grub-install --target=x86_64-efi --no-nvram --bootloader-id=debian
	test ! -e /boot/efi/EFI/BOOT
	umount /boot/efi
fi
update-initramfs -u
update-grub
echo "prepared with:" $(lsinitramfs /boot/initrd.img-* | grep -oE '/(ahci|virtio.*|vmw_pvscsi)\.ko' | sort) .
mount -o remount,ro /
exec reboot -ff
END
chmod +x /prepare
rm -rf /usr/sbin/policy-rc.d /var/lib/apt/lists/* /var/cache/apt/*.bin

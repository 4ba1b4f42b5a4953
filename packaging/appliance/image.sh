#!/bin/sh
# Makes the appliance's image of a package of Pollux: image.sh PACKAGE.deb IMAGE.iso. `make appliance` calls it.
# ANSWERS: a file of answers to put into it. MIRROR: see base.sh. CACHE: where Debian's part is kept for the rest of the day.
set -eu
export LC_ALL=C TZ=UTC CGO_ENABLED=0 PATH="$PATH:/usr/sbin:/sbin"
umask 022
[ "$(id -u)" -eq 0 ] || { echo "image.sh: run it as root: it installs packages into a new system" >&2; exit 1; }
[ -z "${ANSWERS:-}" ] || [ -f "$ANSWERS" ] || { echo "image.sh: there is no file of answers $ANSWERS" >&2; exit 1; }
package=$1 image=$2
here=packaging/appliance
cache=$(realpath -m "${CACHE:-.cache/appliance}")
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9

squash() { mksquashfs "$1" "$2" -comp zstd -Xcompression-level 6 -noappend -quiet -no-progress; }

# Tomorrow there may be updates.
base=$cache/base-$(date +%F)-$({ echo "${MIRROR:-}"; cat $here/base.sh $here/packages $here/ovmf.pref $here/medium/modules.sh; } | sha256sum | cut -c1-12)
if [ ! -e "$base/done" ]; then
	rm -rf --one-file-system "$cache"/base-*
	mkdir -m 700 "$base"
	unshare --mount $here/base.sh "$base/root"
	squash "$base/root" "$base/debian.squashfs"
	touch "$base/done"
fi
debian=$base/root

stage=$(mktemp -d "$cache/stage.XXXXXX")
trap 'rm -rf --one-file-system "$stage"' EXIT
medium=$stage/medium
mkdir -p "$stage/pollux" "$stage/work" "$stage/root" "$medium/boot/grub" "$medium/.disk"
ln "$base/debian.squashfs" "$medium"

# The second layer: what Pollux and its settings change in Debian's part.
cp "$package" "$stage/pollux/pollux.deb"
cp -r --no-preserve=mode $here/system/. "$stage/pollux"
chmod 755 "$stage"/pollux/usr/sbin/*
# shellcheck disable=SC2016 # for the inner shell
unshare --mount sh -euc '
	mount -t overlay -o "lowerdir=$1,upperdir=$2/pollux,workdir=$2/work" overlay "$2/root"
	mount --bind /dev "$2/root/dev"
	exec chroot "$2/root" sh -euc "
		dpkg --force-unsafe-io --install /pollux.deb
		rm /pollux.deb
		mkdir -p /var/lib/pollux
		systemctl enable systemd-networkd.service pollux-watchdog.service
		echo grub-efi-amd64 grub2/force_efi_extra_removable boolean true | debconf-set-selections"
' sh "$debian" "$stage" >"$stage/log" 2>&1 || { cat "$stage/log" >&2; exit 1; }
squash "$stage/pollux" "$medium/pollux.squashfs"

# The installer assembles no RAID array: that could write to disks that were not chosen, and would keep the chosen ones busy.
for layer in installer initrd; do
	install -D -m 644 /dev/null "$stage/$layer/etc/udev/rules.d/64-md-raid-assembly.rules"
done

# The third layer is not copied to the disk.
install -D -m 644 -t "$stage/installer/etc/systemd/system" $here/medium/pollux-installer.service
${GO:-go} build -trimpath -ldflags '-s -w' -o "$stage/installer/usr/sbin/pollux-installer" ./cmd/pollux-installer
squash "$stage/installer" "$medium/installer.squashfs"

# The kernel unpacks one archive after the other.
install -D -m 644 $here/medium/boot.sh "$stage/initrd/scripts/medium"
(cd "$stage/initrd" && find . -mindepth 1 | cpio --quiet -o -H newc | gzip -n) | cat "$debian"/boot/initrd.img-* - >"$medium/boot/initrd.img"
cp "$debian"/boot/vmlinuz-* "$medium/boot/vmlinuz"

# Debian's signed boot loader for media looks for .disk/info, and reads the menu beside it. The UUID of an ISO file system is its time.
uuid=$(date +%Y-%m-%d-%H-%M-%S-00)
basename "$package" .deb >"$medium/.disk/info"
sed "s/@UUID@/$uuid/" $here/medium/grub.cfg >"$medium/boot/grub/grub.cfg"
mkfs.vfat -C "$stage/efi.img" 8192 >/dev/null
mmd -i "$stage/efi.img" ::EFI ::EFI/BOOT
mcopy -i "$stage/efi.img" "$debian/usr/lib/shim/shimx64.efi.signed" ::EFI/BOOT/BOOTX64.EFI
mcopy -i "$stage/efi.img" "$debian/usr/lib/grub/x86_64-efi-signed/gcdx64.efi.signed" ::EFI/BOOT/grubx64.efi

[ -z "${ANSWERS:-}" ] || cp "$ANSWERS" "$medium/answers.toml"
(cd "$medium" && sha256sum ./*.squashfs >SHA256SUMS)
# One image for CD drives and for sticks: the same EFI partition is in the boot catalogue and in a partition table.
xorriso -report_about WARNING -as mkisofs -quiet -no-pad -r -V POLLUX_INSTALLER --modification-date="$(echo "$uuid" | tr -d -)" -partition_offset 16 \
	-append_partition 2 0xef "$stage/efi.img" -appended_part_as_gpt -e --interval:appended_partition_2:all:: -no-emul-boot \
	-o "$stage/image.iso" "$medium"
mv "$stage/image.iso" "$image"
ls -l "$image"

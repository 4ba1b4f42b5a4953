package lab

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// ipxeScript downloads iPXE from the host and runs it, which works only if the compressed image is intact.
const ipxeScript = `#!ipxe
set net0/ip 10.9.0.2
set net0/netmask 255.255.255.0
ifopen net0
kernel http://10.9.0.1/ipxe.lkrn
initrd http://10.9.0.1/second
boot
`

// ipxeMenu has GRUB read a large file through the firmware. iPXE takes a script only under a BIOS.
const ipxeMenu = `md5sum /ipxe.lkrn
if [ $grub_platform = efi ]; then reboot; fi
linux16 /ipxe.lkrn
initrd16 /script
boot
`

// runIPXE boots from the first of two disks. SeaBIOS would prefer the empty virtio disk if the boot order did not name the SATA disk.
// Its serial console loses the last character before a reboot.
const runIPXE = `set -e
mkdir /www && cp /ipxe.lkrn /www && printf '#!ipxe\necho the download runs...\nreboot\n' >/www/second && truncate -s 1M /empty
tunctl -t tap0 && ifconfig tap0 10.9.0.1 netmask 255.255.255.0 up
httpd -p 10.9.0.1:80 -h /www </dev/null >/dev/null 2>&1
for firmware in uefi bios; do
	pollux vm run --firmware $firmware --disk /$firmware,raw,bus=sata --disk /empty --net tap=tap0,model=e1000 --memory 128M --no-reboot </dev/null 2>&1 |
		sed "s/$(printf '\033')\[[0-9;?]*[A-Za-z]//g" | tee /said.$firmware
	grep -aq "$(md5sum </ipxe.lkrn | cut -c 1-32)" /said.$firmware
done
grep -aq "the download runs" /said.bios
`

// Drivers other than Linux's: SeaBIOS and OVMF boot from a SATA disk, and iPXE downloads a file through the e1000 NIC.
func TestFirmwareDrivesSATAAndE1000(t *testing.T) {
	needTools(t)
	const ipxe = "/usr/lib/ipxe/"
	if _, err := os.Stat(ipxe); err != nil {
		t.Skipf("needs lab: %v (Debian package ipxe)", err)
	}
	ctx := stepTimeout(t)
	s := newTrial(ctx, t, nil)
	pollux, err := Binary(ctx)
	s.must("Pollux is built", err)
	tree, dir := t.TempDir(), t.TempDir()
	files := map[string]string{"/bin/pollux": pollux, "/ipxe.lkrn": ipxe + "ipxe.lkrn", "/bios": dir + "/bios", "/uefi": dir + "/uefi"}
	for _, path := range []string{firmware.DefaultBIOS, firmware.DefaultVGABIOS, firmware.DefaultCode, firmware.DefaultVars} {
		files[path] = path
	}
	s.must("the files of the disks are written", errors.Join(os.MkdirAll(tree+"/boot/grub", 0o700),
		copyFile(tree+"/ipxe.lkrn", ipxe+"ipxe.lkrn"), os.WriteFile(tree+"/script", []byte(ipxeScript), 0o600),
		os.WriteFile(tree+"/boot/grub/grub.cfg", []byte(ipxeMenu), 0o600)))
	writeMediumWith(t, artifacts.GRUBForBIOS, tree, files["/bios"]) // these images boot as hard disks too
	writeMediumWith(t, artifacts.GRUBForUEFI, tree, files["/uefi"])
	s.must("both firmwares boot, and the download is intact", LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
		return m.Run(ctx, emulator.Command{Argv: []string{"sh", "-c", runIPXE}, Stdin: strings.NewReader(""), Stdout: t.Output(), Stderr: t.Output()})
	}))
}

package lab

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A host with Secure Boot, an encrypted mirror and two bonds loses a cable, and then each of its original disks. Finally it is reinstalled
// over the old array.
func TestApplianceMirrorAndBond(t *testing.T) {
	needEmulation(t)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Minute)
	defer cancel()
	s, public, deb := newSite(ctx, t)
	a := &server{trial: s.trial, name: "a", number: 1, cables: []Network{LAN, LAN, Replication, Replication}, tpm: true, secure: true}
	first, second := a.disk("nvme", "FIRST"), a.disk("virtio-blk-pci", "SECOND")
	answers := fmt.Sprintf(`role = "host"
name = "a"
disk = "FIRST"
mirror_disk = "SECOND"
erase = true
card = [%q, %q]
address = %q
gateway = %q
replication_card = [%q, %q]
replication_address = %q
encryption = "tpm"
recovery_key = "0123456789abcdef0123456789abcdef"
ssh_keys = [%q]
kernel_options = %q
`, a.mac(0), a.mac(1), LAN.prefix(1), LAN.Address(routerAddress), a.mac(2), a.mac(3), Replication.prefix(1), public, emulatedKernel)
	s.must("the answer file is written", os.WriteFile(a.file("toml"), []byte(answers), 0o644))
	image := s.image(ctx, deb, "image.iso", a.file("toml"))
	boot := func() {
		a.powerOn(ctx)
		a.reads(ctx, "a login: ")
		s.insists(ctx, a, "mountpoint /var/lib/pollux")
	}
	install := func() {
		a.attach(image, "ide-cd,bootindex=1", true)
		a.powerOn(ctx)
		a.reads(ctx, "(ttyS1)")
		a.presses("0")
		t.Log(a.reads(ctx, "Installed."))
		a.restarts(ctx)
		boot() // from the image, which must not install again
		s.expect(ctx, a, "cat /proc/mdstat; ls -A /var/lib/pollux", "", true, `(?s)\[UU\].*<none>\n$`)
		s.expect(ctx, a, "systemctl is-system-running --wait || systemctl --failed", "", true, "^running")
	}
	install()
	s.types(ctx, a, "pollux setup --yes --admit b=host --check=false >/dev/null", "")
	s.relaxTimeouts(ctx, a)
	s.expect(ctx, a, "cat /sys/class/net/br0/address "+ConfigFile, "", true,
		fmt.Sprintf(`(?s)^%s.*cluster_address = "%s.*replication_address = "%s`, a.mac(0), LAN.Address(1), Replication.Address(1)))
	s.types(ctx, a, "! pollux status | grep degraded", "")
	s.failOverBond(ctx, a)

	// A package update renews an outdated boot loader.
	s.expect(ctx, a, "mount /dev/vda1 /mnt && rm -r /mnt/* && umount /mnt && apt-get -y purge nano", "", true, "Installation finished")
	s.expect(ctx, a, "efibootmgr | grep -c Pollux", "", true, "^2")
	s.expect(ctx, a, "pollux-mirror add vda", "", false, "already has two disks")
	s.types(ctx, a, "echo one >/var/lib/pollux/record && sync", "")
	a.powerCut()

	a.drives = nil
	replacement := a.disk("nvme", "NEW")
	a.attach(second, "virtio-blk-pci,serial=SECOND", false)
	s.must("a small disk is attached", os.Truncate(a.disk("ide-hd", "SMALL"), 19<<30))
	boot()
	s.insists(ctx, a, "pollux status | grep 'RAID array .* is degraded'")
	s.types(ctx, a, "echo two >>/var/lib/pollux/record && mkswap /dev/nvme0n1", "")
	for disk, refusal := range map[string]string{"vda": "only working disk", "vda1": "not a whole disk", "sdz": "not a whole disk", "sda": "too small", "nvme0n1": "not empty"} {
		s.expect(ctx, a, "pollux-mirror add "+disk, "", false, refusal)
	}
	s.types(ctx, a, "wipefs --all /dev/nvme0n1 && pollux-mirror add /dev/nvme0n1", "")
	s.types(ctx, a, "update-initramfs -u", "") // as a kernel update does
	s.expect(ctx, a, "sysctl dev.raid.speed_limit_min=2000000 dev.raid.speed_limit_max=2000000; mdadm --wait /dev/md/pollux; sync; cat /proc/mdstat", "", true, `\[UU\]`)
	a.powerCut()

	a.drives = nil
	a.attach(replacement, "nvme,serial=NEW", false)
	s.must("the firmware forgets its boot entries", os.Remove(a.file("vars")))
	boot()
	s.expect(ctx, a, "cat /var/lib/pollux/record", "", true, "^one\ntwo\n$")
	a.powerCut()

	a.drives = nil
	a.attach(first, "nvme,serial=FIRST", false)
	a.attach(second, "virtio-blk-pci,serial=SECOND", false)
	s.must("the host's SSH key is forgotten", os.Remove(s.key+".known"))
	install()
}

// failOverBond unplugs the active NIC of the guests' bond. The lab's switch keeps its entries for that port, as a switch further upstream would.
func (s *site) failOverBond(ctx context.Context, m *server) {
	s.Helper()
	const guestMAC = "52:54:00:00:b0:01"
	s.types(ctx, m, `pollux guest create ehr --kernel builtin:ledger --memory 32M --cpus 1 --disk size=16M --hosts `+m.name+
		` --net bridge=lan,mac=`+guestMAC+` --cmdline "ip=`+guestAddress()+`/24"`, "")
	s.insists(ctx, m, "pollux guest start ehr")
	clients := call(ctx, s.trial, guestAddress(), applianceThink)
	clients.answers(ctx)
	clients.verifyHistory(ctx) // from here on the guest is idle
	learned := func(nic int) (found bool, err error) {
		err = s.l.switches.Do(func() error {
			port, err := netlink.LinkByName(m.tap(nic))
			if err != nil {
				return err
			}
			entries, err := netlink.NeighList(port.Attrs().Index, unix.AF_BRIDGE)
			found = slices.ContainsFunc(entries, func(n netlink.Neigh) bool { return n.HardwareAddr.String() == guestMAC })
			return err
		})
		return found, err
	}
	active := 0
	s.until(ctx, "the switch knows the guest's port", time.Second, func() (bool, error) {
		active = 1 - active
		return learned(active)
	})
	monitor, err := net.Dial("unix", m.file("monitor"))
	s.must("the emulator's monitor is open", err)
	defer monitor.Close()
	_, err = fmt.Fprintf(monitor, "set_link net%d off\n", active)
	s.must("the active NIC is unplugged", err)
	s.until(ctx, "the guest is announced on the other NIC", time.Second, func() (bool, error) { return learned(1 - active) })
	s.insists(ctx, m, "pollux status | grep 'bond bond0 is degraded: no link'")
	s.insists(ctx, m, "pollux guest stop ehr --force --yes")
}

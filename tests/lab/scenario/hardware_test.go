package scenario

import (
	"fmt"

	"github.com/pollux-ha/pollux/tests/lab"
)

// seesSize waits until Linux knows of a disk's size, and has it write to the end.
func (s *stage) seesSize(disk string, size uint64) {
	s.Helper()
	s.inGuest(fmt.Sprintf(`until [ "$(blockdev --getsize64 %[1]s)" = %[2]d ]; do sleep 0.2; done
		echo the end | dd of=%[1]s oflag=direct conv=sync,fsync bs=4096 seek=%[3]d status=none`, disk, size, size/4096-1))
}

// hasEnd reads what seesSize has written, past the guest's cache.
func (s *stage) hasEnd(disk string, size uint64) {
	s.Helper()
	if got := s.inGuest(fmt.Sprintf(`dd if=%s iflag=direct bs=4096 skip=%d status=none | tr -d '\0'`, disk, size/4096-1)); got != "the end" {
		s.Errorf("%s ends with %q", disk, got)
	}
}

// changeDisk runs a command that gives a disk a size. The guest learns of it from the host that takes over, and finds
// what it writes there on the failed host, too.
func (s *stage) changeDisk(disk string, size uint64, options ...string) {
	l := s.busy()
	dead, _ := s.cutInChange(append([]string{"guest", "set", guestName}, options...)...)
	s.seesSize(disk, size)
	s.back(dead)
	s.switchOver()
	s.hasEnd(disk, size)
	l.unharmed()
}

func (s *stage) grow() {
	size := s.status().Spec.Disks[0].SizeBytes + 32<<20
	s.changeDisk("/dev/vda", size, "--disk-size", fmt.Sprintf("0=%dM", size>>20))
}

func (s *stage) addDisk() {
	s.changeDisk(fmt.Sprint("/dev/disk/by-id/virtio-pollux-", len(s.status().Spec.Disks)), 16<<20, "--add-disk", "size=16M")
}

// The NIC moves to a bridge that has only the host on it, and the host that takes over has to attach it there. Then it
// moves back.
func (s *stage) moveNIC() {
	asker := lab.LAN.Address(17).String() // an unused address
	for _, h := range s.lab.Hosts() {
		s.onHost(h, "ip link show dmz >/dev/null 2>&1 || { ip link add dmz type bridge && ip addr add "+asker+"/32 dev dmz && ip link set dmz up; }")
	}
	l := s.busy()
	_, alive := s.cutInChange("guest", "set", guestName, "--bridge", "0=dmz")
	func() {
		defer s.pollux("guest", "set", guestName, "--bridge", "0=lan") // also for the next test
		s.onHost(alive, fmt.Sprintf("arping -f -w %.0f -I dmz -s %s %s", waitTimeout.Seconds(), asker, s.address))
		if _, err := s.run(s.Context(), nil, "ping", "-c", "1", "-w", "5", s.address); err == nil {
			s.Error("the guest still answers on its old network")
		}
	}()
	l.unharmed()
}

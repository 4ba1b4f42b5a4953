package virtio

import (
	"testing"

	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// What Windows' drivers need and Linux' do not has these tests:
//
//	viostor    finds the disk by its PCI IDs           TestIDsThatWindowsKnows
//	           has room for 16 ranges of a discard     TestBlkConfig
//	           has one list for all discards           TestBlkDiscardOfAListThatHasChanged
//	           gives up a request that waits           TestBlkWriteThatWaitsKeepsItsData, TestBlkTellsOfOverdueRequests
//	NetKVM     wants answers of exactly one byte       TestControl
//	vioserial  expects a zero after a port's name      TestAgentPort

// Windows binds drivers by vendor, device and revision, and an import writes those of the disk into its registry: with others it would not boot.
func TestIDsThatWindowsKnows(t *testing.T) {
	r := newRig(t)
	for slot, device := range map[int]uint64{r.blk.Slot(): 0x1042, r.net.Slot(): 0x1041} {
		d := virtiotest.Find(t, r.Machine, slot, freeRAM)
		if id, revision := d.ConfigRead(0, 4), d.ConfigRead(8, 1); id != device<<16|0x1af4 || revision != 1 {
			t.Errorf("device %#x has the ID %#x and the revision %d", device, id, revision)
		}
	}
}

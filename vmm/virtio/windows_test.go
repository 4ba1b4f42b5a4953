package virtio

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// What Windows' drivers need and Linux' do not has these tests:
//
//	viostor    finds the disk by its PCI IDs           TestIDsThatWindowsKnows
//	           has room for 16 ranges of a discard     TestBlkConfig
//	           has one list for all discards           TestBlkDiscardOfAListThatHasChanged
//	           gives up a request that waits           TestBlkWriteThatWaitsKeepsItsData, TestBlkReportsOverdueRequests
//	           has a flush in the place of FUA         TestViostorWritesThrough
//	           uses all the segments that are offered  TestViostorsLargestRequest
//	NetKVM     wants answers of exactly one byte       TestControl, TestNetKVMSetsItsFilters
//	           sets every filter that it knows         TestNetKVMSetsItsFilters
//	           changes queues and offloads as it runs  TestControl
//	vioserial  expects a zero after a port's name      TestAgentPort
//
// Windows itself moves base addresses through those of other devices: TestOverlapDependsOnRegistersAlone in package pci.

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

// SQL Server writes its log with FUA. viostor makes a flush of that once the write has ended, and only if the disk offers flushes.
func TestViostorWritesThrough(t *testing.T) {
	r := newRigOf(t, 2)
	r.activate(t)
	d := newDisk(t, r, blkFeatureMQ)
	if d.Offered()&blkFeatureFlush == 0 {
		t.Fatal("no flush is offered: viostor would take each write for durable")
	}
	for i := range uint16(2) {
		w := d.write(8, sectors('l', 8))
		d.queue().Kick()
		d.queue().Wait(t, 2*i+1)
		f := d.flush()
		d.queue().Kick()
		d.queue().Wait(t, 2*i+2)
		if d.statusOf(w) != blkOK || d.statusOf(f) != blkOK {
			t.Fatalf("status %d and %d", d.statusOf(w), d.statusOf(f))
		}
	}
	if want := []string{"write", "sync", "write", "sync"}; !slices.Equal(r.file.log, want) {
		t.Errorf("the file has seen %q, want %q", r.file.log, want)
	}
}

// Linux keeps its requests far below what the disk offers. Windows is told that much, and sends it in one indirect table.
func TestViostorsLargestRequest(t *testing.T) {
	r := newRig(t)
	r.file.grow(16 << 20)
	r.Do(r.blk.Grow)
	r.activate(t)
	d := newDisk(t, r, virtiotest.Indirect)
	size, segments := uint32(r.Load(d.Device+8, 4)), int(r.Load(d.Device+12, 4))
	piece, status := bytes.Repeat([]byte{'w'}, int(size)), d.Put([]byte{0xee})
	descs := slices.Repeat([]virtiotest.Desc{{Addr: d.Put(piece), Len: size}}, segments)
	d.queue().AddIndirect(slices.Concat([]virtiotest.Desc{d.header(blkOut, 0)}, descs, []virtiotest.Desc{{Addr: status, Len: 1, Flags: writable}})...)
	d.queue().Kick()
	d.queue().Wait(t, 1)
	if got := d.Get(status, 1)[0]; got != blkOK || bytes.Count(r.file.data, []byte{'w'}) != segments*int(size) {
		t.Errorf("%d segments of %d bytes: status %d", segments, size, got)
	}
}

// NetKVM sends all six filters, of which Linux knows two, and its two tables of addresses in buffers of their own. It removes an adapter that
// answers with anything but one byte.
func TestNetKVMSetsItsFilters(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	const control = 2
	d := nic(t, r, netOffered)
	for filter := range byte(6) {
		for on := range byte(2) {
			if got := sendControl(t, d, control, ctrlRX, filter, []byte{on}); got != ctrlOK {
				t.Errorf("filter %d set to %d: answer %d", filter, on, got)
			}
		}
	}
	const groups = 32 // as many as it keeps
	table, answer := append(binary.LittleEndian.AppendUint32(nil, groups), bytes.Repeat([]byte{1, 0, 0x5e, 0, 0, 1}, groups)...), d.Put([]byte{0xee})
	q := d.Queues[control]
	q.Add(virtiotest.Desc{Addr: d.Put([]byte{ctrlMAC, ctrlMACTable}), Len: 2}, virtiotest.Desc{Addr: d.Put(make([]byte, 4)), Len: 4},
		virtiotest.Desc{Addr: d.Put(table), Len: uint32(len(table))}, virtiotest.Desc{Addr: answer, Len: 1, Flags: writable})
	q.Kick()
	if used := q.Take(); len(used) != 1 || used[0].Len != 1 || d.Get(answer, 1)[0] != ctrlOK {
		t.Errorf("the tables: %v, answer %d", used, d.Get(answer, 1))
	}
}

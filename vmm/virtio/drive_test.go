package virtio

import (
	"bytes"
	"testing"

	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

const driveBlock = cdimage.Block

// driveRig is a machine with a drive alone.
type driveRig struct {
	*platformtest.Machine
	drive *Drive
	disk  *disk
	fails []diskio.Error
	asked uint16 // requests that were made
}

func newDriveRig(t *testing.T, m *diskio.Medium) *driveRig {
	t.Helper()
	r := &driveRig{Machine: platformtest.New(t, ramSize)}
	r.Do(func() {
		h, err := pci.NewHost(r)
		if err == nil {
			r.drive, err = NewDrive(r, h, "test", m, func(e diskio.Error) { r.fails = append(r.fails, e) })
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	t.Cleanup(func() {
		r.Do(r.drive.Suspend)
		r.drive.Drain()
		r.Do(func() { r.drive.Close() })
	})
	return r
}

func startDrive(t *testing.T, m *diskio.Medium) *driveRig {
	t.Helper()
	r := newDriveRig(t, m)
	r.Activate(t, r.drive)
	r.disk = &disk{virtiotest.Find(t, r.Machine, r.drive.Slot(), freeRAM), t, nil}
	r.disk.EnableMSIX()
	r.disk.Start(t, blkFeatureFlush)
	return r
}

// move has another machine go on, whose drive has a medium of its own.
func (r *driveRig) move(t *testing.T, m *diskio.Medium) *driveRig {
	t.Helper()
	to := newDriveRig(t, m)
	state := r.Save(r.drive)
	to.CopyRAM(r.Machine)
	for range 2 {
		if err := to.Restore(to.drive, state); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(to.Save(to.drive), state) {
			t.Fatal("a restore changes the state")
		}
	}
	to.disk = &disk{r.disk.CloneOn(to.Machine), t, nil}
	to.Activate(t, to.drive)
	return to
}

func (r *driveRig) set(t *testing.T, m *diskio.Medium) {
	t.Helper()
	var err error
	r.Do(func() { err = r.drive.SetMedium(0, m) })
	if err != nil {
		t.Fatal(err)
	}
}

// sectors is the capacity that the guest reads, and changes is how often it was notified of a new one.
func (r *driveRig) sectors() uint64 { return r.Load(r.disk.Device, 8) }
func (r *driveRig) changes() uint64 { return r.disk.Read(fieldGeneration, 1) }

// interrupts is how often the guest was interrupted because of a change.
func (r *driveRig) interrupts() (n int) {
	r.Do(func() {
		for _, m := range r.MSIs {
			if m.Data == 0x40 { // the driver's first vector
				n += m.Count
			}
		}
	})
	return n
}

func (r *driveRig) ask() req {
	q := r.disk.read(0, driveBlock)
	r.disk.queue().Kick()
	r.asked++
	return q
}

// read has the guest read the first block, and returns what it gets; nil: an error.
func (r *driveRig) read(t *testing.T) []byte {
	t.Helper()
	q := r.ask()
	r.disk.queue().Wait(t, r.asked)
	if r.disk.statusOf(q) != blkOK {
		return nil
	}
	return r.disk.Get(q.data, driveBlock)
}

func medium(t *testing.T, fill byte, blocks int) (*diskio.Medium, *memFile) {
	t.Helper()
	f := newMemFile(blocks * driveBlock)
	copy(f.data, bytes.Repeat([]byte{fill}, len(f.data)))
	copy(f.data[32769:], "CD001")
	m, err := diskio.NewMedium(f, f.Size())
	if err != nil {
		t.Fatal(err)
	}
	return m, f
}

func TestDriveChangesItsMedium(t *testing.T) {
	a, _ := medium(t, 'a', 20)
	b, _ := medium(t, 'b', 20)
	r := startDrive(t, a)
	if r.disk.Offered()&blkFeatureRO == 0 || r.Load(r.disk.Device+20, 4) != driveBlock {
		t.Error("it is not read-only, or has other blocks than a CD")
	}
	for i, c := range []struct {
		name    string
		put     *diskio.Medium
		sectors uint64
		want    byte // 0: an error
	}{
		{"the first", a, 80, 'a'}, {"nothing", nil, 0, 0}, {"still nothing", nil, 0, 0}, {"another", b, 80, 'b'}, {"the first for another", a, 80, 'a'},
	} {
		known := r.drive.drive.known
		before, interrupts := r.changes(), r.interrupts()
		r.set(t, c.put)
		notified := r.changes() != before
		if notified != (known != c.put.ID()) || notified && r.interrupts() == interrupts {
			t.Errorf("%d, %s: the guest is notified of a change: %v, with %d interrupts", i, c.name, notified, r.interrupts()-interrupts)
		}
		if n := r.sectors(); n != c.sectors {
			t.Errorf("%d, %s: %d sectors, want %d", i, c.name, n, c.sectors)
		}
		got := r.read(t)
		if c.want == 0 && got != nil || c.want != 0 && !bytes.Equal(got, bytes.Repeat([]byte{c.want}, driveBlock)) {
			t.Errorf("%d, %s: read %.10q", i, c.name, got)
		}
	}
	if len(r.fails) > 0 {
		t.Errorf("failures %v", r.fails)
	}
}

// What the guest has asked of a medium is not answered from the next one, and a read that is under way reaches memory no more.
func TestDriveChangesUnderARequest(t *testing.T) {
	a, file := medium(t, 'a', 20)
	b, _ := medium(t, 'b', 20)
	r := startDrive(t, a)
	begun := file.hold()
	q := r.ask()
	<-begun
	r.set(t, b)
	if got := r.disk.statusOf(q); got != blkIOErr {
		t.Errorf("the request for the medium before: status %d", got)
	}
	file.release()
	if got := r.read(t); !bytes.Equal(got, bytes.Repeat([]byte{'b'}, driveBlock)) {
		t.Errorf("read %.10q", got)
	}
	r.Do(r.drive.Suspend)
	r.drive.Drain()
	if !bytes.Equal(r.disk.Get(q.data, driveBlock), make([]byte, driveBlock)) {
		t.Error("the late read has reached memory")
	}
}

// A guest continues on a host that has its medium, and is notified on one that has another medium, or none.
func TestDriveOnAnotherHost(t *testing.T) {
	a, file := medium(t, 'a', 20)
	copied, _ := medium(t, 'a', 20)
	b, _ := medium(t, 'b', 40)
	r := startDrive(t, a)
	begun := file.hold()
	q := r.ask()
	<-begun
	defer file.release()
	for _, c := range []struct {
		name    string
		has     *diskio.Medium
		status  byte
		sectors uint64
	}{{"the same image", copied, blkOK, 80}, {"another", b, blkIOErr, 160}, {"none", nil, blkIOErr, 0}} {
		to := r.move(t, c.has)
		to.disk.queue().Wait(t, 1)
		if got, n := to.disk.statusOf(q), to.sectors(); got != c.status || n != c.sectors {
			t.Errorf("%s: status %d, %d sectors; want %d and %d", c.name, got, n, c.status, c.sectors)
		}
		if notified := to.changes() != r.changes(); notified != (c.status != blkOK) {
			t.Errorf("%s: the guest is notified of a change: %v", c.name, notified)
		}
	}
}

// A change while the guest stands still is one when it goes on: a checkpoint in between has what the guest knows.
func TestDriveChangesInAPause(t *testing.T) {
	a, _ := medium(t, 'a', 20)
	r := startDrive(t, a)
	r.Do(r.drive.Suspend)
	state := r.Save(r.drive)
	r.set(t, nil)
	if !bytes.Equal(r.Save(r.drive), state) || r.sectors() != 80 {
		t.Error("the guest sees the change while it stands still")
	}
	r.Activate(t, r.drive)
	if r.sectors() != 0 {
		t.Errorf("%d sectors", r.sectors())
	}
}

func TestResetDriveIsPowerOn(t *testing.T) {
	a, _ := medium(t, 'a', 20)
	fresh := newDriveRig(t, nil)
	r := startDrive(t, a)
	r.set(t, nil)
	r.Do(func() { r.drive.Suspend(); r.drive.Reset() })
	if got, want := r.Save(r.drive), fresh.Save(fresh.drive); !bytes.Equal(got, want) {
		t.Errorf("after a reset:\n%x\nwhen it was made:\n%x", got, want)
	}
}

func TestNewMedium(t *testing.T) {
	const size = 40 * driveBlock
	image := func(id string) []byte {
		b := make([]byte, size+512)
		copy(b[32769:], id)
		return b
	}
	for _, c := range []struct {
		name string
		data []byte
		size int64
		want int64 // 0: refused
	}{
		{"ISO 9660", image("CD001"), size, size},
		{"UDF", image("BEA01"), size, size},
		{"half a block more", image("CD001"), size + 512, size},
		{"something else", image("QFI"), size, 0},
		{"too short", image("CD001"), 100, 0},
		{"without a descriptor", image("CD001"), 32 << 10, 0},
		{"shorter than it was", image("CD001")[:1000], size, 0},
	} {
		m, err := diskio.NewMedium(bytes.NewReader(c.data), c.size)
		if (err != nil) != (c.want == 0) || m.Size() != c.want {
			t.Errorf("%s: %d bytes, %v", c.name, m.Size(), err)
		}
	}
}

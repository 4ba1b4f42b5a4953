package nvme

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/diskio/diskiotest"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Where the driver has its things.
const (
	queuesAt  = 0x10000 // 32 KiB for each pair
	listAt    = 0x40000
	dataAt    = 0x50000
	diskBytes = 1 << 20
)

// driver does what those of firmware, Linux and Windows do. Its numbers are the specification's, not the model's.
type driver struct {
	*diskiotest.Guest[*Controller]
	t      testing.TB
	files  [2]*diskiotest.File // of the hosts
	queues [3]pair
	id     uint16 // of the last command
}

type pair struct {
	size, tail, head uint32
	phase            uint16
}

type outcome struct {
	id     uint16
	status uint16 // without "do not retry"
	result uint32
}

var image = diskiotest.Pattern(9, diskBytes)

// newDriver has hosts with the same file, or with one each.
func newDriver(t testing.TB, c diskio.Config, separateFiles bool) *driver {
	t.Helper()
	d := &driver{t: t}
	d.files[0] = diskiotest.NewFile(slices.Clone(image))
	if d.files[1] = d.files[0]; separateFiles {
		d.files[1] = diskiotest.NewFile(d.files[0].Data())
	}
	d.Guest = diskiotest.NewGuest(t, memory.MinSize, 0, func(host int, p platform.Platform, h *pci.Host) (*Controller, error) {
		c.File = d.files[host]
		return New(p, h, c)
	})
	return d
}

func started(t testing.TB, separateFiles bool) *driver {
	t.Helper()
	d := newDriver(t, diskio.Config{}, separateFiles)
	d.enable(8)
	d.create(1, 8)
	return d
}

func sqAt(q int) uint64 { return queuesAt + 0x8000*uint64(q) }
func cqAt(q int) uint64 { return sqAt(q) + 0x4000 }

func (d *driver) enable(entries uint32) {
	d.t.Helper()
	if d.Out32(0x14, 0); d.In32(0x1c) != 0 {
		d.t.Fatalf("status %#x after a reset", d.In32(0x1c))
	}
	d.queues[0] = pair{size: entries, phase: 1}
	d.Put(cqAt(0), make([]byte, 0x1000))
	d.Out32(0x24, (entries-1)*0x10001)
	d.Out32(0x28, uint32(sqAt(0)))
	d.Store(d.Address(0x30), 8, cqAt(0))
	if d.Out32(0x14, 0x460001); d.In32(0x1c) != 1 {
		d.t.Fatalf("status %#x when it is enabled", d.In32(0x1c))
	}
}

func (d *driver) create(q int, entries uint32) {
	d.t.Helper()
	d.queues[q] = pair{size: entries, phase: 1}
	d.Put(cqAt(q), make([]byte, 0x1000))
	d.must(0, entry(0x05, 0, cqAt(q), 0, (entries-1)<<16|uint32(q), uint32(q)<<16|3))
	d.must(0, entry(0x01, 0, sqAt(q), 0, (entries-1)<<16|uint32(q), uint32(q)<<16|1))
}

// entry is a command, with dwords from the tenth on.
func entry(op byte, namespace uint32, prp1, prp2 uint64, dwords ...uint32) (c command) {
	c[0] = op
	le.PutUint32(c[4:], namespace)
	le.PutUint64(c[24:], prp1)
	le.PutUint64(c[32:], prp2)
	for i, v := range dwords {
		le.PutUint32(c[40+4*i:], v)
	}
	return c
}

// transfer reads (2) or writes (1) up to a page.
func transfer(op byte, sector, sectors uint32, at uint64) command {
	return entry(op, 1, at, 0, sector, 0, sectors-1)
}

func (d *driver) submit(q int, commands ...command) {
	p := &d.queues[q]
	for _, c := range commands {
		d.id++
		le.PutUint16(c[2:], d.id)
		d.Put(sqAt(q)+64*uint64(p.tail), c[:])
		p.tail = (p.tail + 1) % p.size
	}
	d.Out32(0x1000+8*uint64(q), p.tail)
}

// has reports whether a completion has arrived. The device lock is held.
func (d *driver) has(q int) bool {
	p := &d.queues[q]
	return le.Uint16(d.RAM().Bytes()[cqAt(q)+16*uint64(p.head)+14:])&1 == p.phase
}

func (d *driver) idle(q int, when string) {
	d.t.Helper()
	d.Do(func() {
		if d.has(q) {
			d.t.Errorf("queue %d has a completion %s", q, when)
		}
	})
}

func (d *driver) next(q int) outcome {
	d.t.Helper()
	p := &d.queues[q]
	d.Wait(d.t, "a completion", func() bool { return d.has(q) })
	e := d.Get(cqAt(q)+16*uint64(p.head), 16)
	if p.head = (p.head + 1) % p.size; p.head == 0 {
		p.phase ^= 1
	}
	if d.Out32(0x1004+8*uint64(q), p.head); int(le.Uint16(e[10:])) != q {
		d.t.Fatalf("a completion of another queue: %x", e)
	}
	return outcome{le.Uint16(e[12:]), le.Uint16(e[14:]) >> 1 & 0x7ff, le.Uint32(e)}
}

func (d *driver) do(q int, c command) outcome {
	d.t.Helper()
	d.submit(q, c)
	o := d.next(q)
	if o.id != d.id {
		d.t.Fatalf("command %d is completed, not %d", o.id, d.id)
	}
	return o
}

func (d *driver) must(q int, c command) uint32 {
	d.t.Helper()
	o := d.do(q, c)
	if o.status != 0 {
		d.t.Fatalf("%x: status %#x", c, o.status)
	}
	return o.result
}

func (d *driver) identify(what, namespace uint32) []byte {
	d.t.Helper()
	d.must(0, entry(0x06, namespace, dataAt+0x800, dataAt+0x1000, what))
	return d.Get(dataAt+0x800, 4096)
}

func (d *driver) logs(want ...string) {
	d.t.Helper()
	if got := d.files[0].Log(); !slices.Equal(got, want) {
		d.t.Errorf("the file has seen %q, want %q", got, want)
	}
}

// Firmware has queues of two entries, makes two pairs without asking, and polls. It is on another host at each access to a register.
func TestFirmwareReadsAndWrites(t *testing.T) {
	d := newDriver(t, diskio.Config{Serial: "disk-7", Queues: 1, LogicalBlock: 4096, PhysicalBlock: 16384}, false)
	d.MoveOnAccess = true
	d.enable(2)
	if c := d.identify(1, 0); string(c[4:30]) != "disk-7              Pollux" || le.Uint32(c[516:]) != 1 || c[525]&1 == 0 {
		t.Fatalf("the controller: %q", c[:80])
	}
	if n := d.identify(0, 1); le.Uint64(n) != diskBytes/4096 || n[130] != 12 || le.Uint16(n[64:]) != 3 {
		t.Fatalf("the namespace: %x", n[:132])
	}
	d.create(1, 2)
	d.create(2, 64)
	// It begins within a page, and its list goes on in another one.
	const blocks, second = 5, listAt + 0x2000
	data := diskiotest.Pattern(1, blocks*4096)
	d.Put(listAt+0xfe8, le.AppendUint64(le.AppendUint64(le.AppendUint64(nil, dataAt+0x1000), dataAt+0x2000), second))
	d.Put(second, le.AppendUint64(le.AppendUint64(le.AppendUint64(nil, dataAt+0x3000), dataAt+0x4000), dataAt+0x5000))
	for round := range uint32(3) {
		d.Put(dataAt+0x204, data)
		d.must(1, entry(0x01, 1, dataAt+0x204, listAt+0xfe8, 10*round, 0, blocks-1))
		d.Put(dataAt+0x204, make([]byte, len(data)))
		d.must(2, entry(0x02, 1, dataAt+0x204, listAt+0xfe8, 10*round, 0, blocks-1))
		if !bytes.Equal(d.Get(dataAt+0x204, len(data)), data) || !bytes.Equal(d.files[0].Data()[10*4096*round:][:len(data)], data) {
			t.Fatalf("round %d: other data", round)
		}
	}
}

// What Windows asks at its start. Each of these has made it give up, or loop, in some other VMM.
func TestWhatWindowsAsks(t *testing.T) {
	d := newDriver(t, diskio.Config{Queues: 4}, false)
	d.MoveOnAccess = true
	d.enable(16)
	d.identify(1, 0)
	if d.In32(0x24) != 0xf000f || d.Load(d.Address(0x28), 8) != sqAt(0) || d.Load(d.Address(0x30), 8) != cqAt(0) {
		t.Error("the admin queues' registers can't be read back")
	}
	if got := d.must(0, entry(0x09, 0, 0, 0, 7, 63<<16|63)); got != 3<<16|3 {
		t.Errorf("queues: %#x", got)
	}
	for feature, v := range map[uint32]uint32{1: 0x01020306, 2: 0, 4: 350, 5: 10, 6: 1, 8: 0x0102, 9: 1<<16 | 1, 10: 1, 11: 0x11f} {
		d.must(0, entry(0x09, 0, 0, 0, feature, v))
		if got := d.must(0, entry(0x0a, 0, 0, 0, feature, map[uint32]uint32{9: 1}[feature])); got != v {
			t.Errorf("feature %d is %#x, not %#x", feature, got, v)
		}
	}
	for log := range uint32(3) {
		d.must(0, entry(0x02, 0xffff_ffff, dataAt, 0, 127<<16|(3-log)))
		if b := d.Get(dataAt, 512); 3-log == 2 && (b[0] != 0 || le.Uint16(b[1:]) < 273 || b[3] <= b[4]) {
			t.Errorf("the disk is not healthy: %x", b[:8])
		}
	}
	if list := d.identify(2, 0); le.Uint64(list) != 1 || le.Uint32(d.identify(2, 1)) != 0 {
		t.Errorf("namespaces: %x", list[:8])
	}
	event := entry(0x0c, 0, 0, 0)
	for range int(d.identify(1, 0)[259]) + 1 {
		d.submit(0, event)
	}
	d.idle(0, "without an event")
	if o := d.do(0, event); o.status != 0x105 {
		t.Errorf("one request for events too many: %#x", o.status)
	}
}

func TestRefusals(t *testing.T) {
	d := started(t, false)
	d.Put(listAt, le.AppendUint64(le.AppendUint64(nil, dataAt+0x1000), dataAt+0x2200))
	d.Put(listAt+0xff8, le.AppendUint64(nil, listAt+0xff8))
	d.Put(listAt+0x1000, le.AppendUint64(le.AppendUint64(nil, 2<<32), 2047))
	segments := transfer(2, 0, 1, dataAt)
	segments[1] = 0x40
	for _, c := range []struct {
		name    string
		queue   int
		command command
		status  uint16
	}{
		{"format", 0, entry(0x80, 1, 0, 0), 0x001},
		{"identify of a later version", 0, entry(0x06, 0, dataAt, 0, 6), 0x002},
		{"namespace 2", 0, entry(0x06, 2, dataAt, 0, 0), 0x00b},
		{"an answer outside of memory", 0, entry(0x06, 0, 1<<40, 0, 1), 0x004},
		{"a vendor's log", 0, entry(0x02, 0, dataAt, 0, 0xc0), 0x109},
		{"a log of 16 GiB", 0, entry(0x02, 0, dataAt, 0, 0xffff_0002, 0xffff), 0x002},
		{"a timestamp", 0, entry(0x09, 0, 0, 0, 0x0e), 0x002},
		{"a feature for good", 0, entry(0x09, 0, 0, 0, 1<<31|6), 0x10d},
		{"another power state", 0, entry(0x09, 0, 0, 0, 2, 1), 0x002},
		{"a queue that exists", 0, entry(0x05, 0, cqAt(2), 0, 7<<16|1, 1), 0x101},
		{"the admin queue anew", 0, entry(0x01, 0, sqAt(2), 0, 7<<16, 1<<16|1), 0x101},
		{"a queue too many", 0, entry(0x05, 0, cqAt(2), 0, 7<<16|3, 1), 0x101},
		{"a queue of one entry", 0, entry(0x05, 0, cqAt(2), 0, 2, 1), 0x102},
		{"a queue of 65,536", 0, entry(0x05, 0, cqAt(2), 0, 0xffff_0002, 1), 0x102},
		{"a queue outside of memory", 0, entry(0x05, 0, 1<<40, 0, 7<<16|2, 1), 0x002},
		{"a vector too many", 0, entry(0x05, 0, cqAt(2), 0, 7<<16|2, 3<<16|3), 0x108},
		{"no queue for completions", 0, entry(0x01, 0, sqAt(2), 0, 7<<16|2, 2<<16|1), 0x100},
		{"a queue that is in use goes", 0, entry(0x04, 0, 0, 0, 1), 0x10c},
		{"the admin queue goes", 0, entry(0x00, 0, 0, 0, 0), 0x101},
		{"compare", 1, transfer(5, 0, 1, dataAt), 0x001},
		{"a list of segments", 1, segments, 0x002},
		{"a write to all namespaces", 1, entry(0x01, 0xffff_ffff, dataAt, 0), 0x00b},
		{"over the end", 1, transfer(1, 2047, 2, dataAt), 0x080},
		{"far beyond", 1, entry(0x08, 1, 0, 0, 0xffff_ffff, 0xffff_ffff, 1), 0x080},
		{"a discard over the end", 1, entry(0x09, 1, listAt+0x1000, 0, 0, 4), 0x080},
		{"more than it has announced", 1, entry(0x01, 1, dataAt, listAt, 0, 0, 1024), 0x002},
		{"data outside of memory", 1, transfer(1, 0, 1, 1<<40), 0x004},
		{"a page that begins in the middle", 1, entry(0x01, 1, dataAt, listAt, 0, 0, 23), 0x013},
		{"a list that leads to itself", 1, entry(0x01, 1, dataAt, listAt+0xff8, 0, 0, 23), 0x013},
	} {
		if o := d.do(c.queue, c.command); o.status != c.status {
			t.Errorf("%s: status %#x, want %#x", c.name, o.status, c.status)
		}
	}
	d.logs()

	d = newDriver(t, diskio.Config{ReadOnly: true}, false)
	d.enable(4)
	d.create(1, 4)
	for _, op := range []byte{0x01, 0x08, 0x09} {
		if o := d.do(1, transfer(op, 0, 1, dataAt)); o.status != 0x020 || d.identify(0, 1)[99] != 1 {
			t.Errorf("command %d for a read-only disk: status %#x", op, o.status)
		}
	}
	d.Out32(0x14, 0)
	d.Out32(0x2c, 1)
	if d.Out32(0x14, 1); d.In32(0x1c) != 2 {
		t.Errorf("status %#x with an admin queue outside of memory", d.In32(0x1c))
	}
}

// A write is durable before its completion reaches the guest if the guest has asked for that, in any of four ways.
func TestDurability(t *testing.T) {
	d := started(t, false)
	write, wrote, synced := transfer(1, 1, 1, dataAt), "write 512+512", "sync 0+0"
	d.must(1, write)
	d.logs(wrote)
	d.must(1, entry(0x00, 0xffff_ffff, 0, 0))
	d.logs(synced)
	d.must(1, entry(0x01, 1, dataAt, 0, 1, 0, 1<<30))
	d.logs(wrote, synced)
	d.must(0, entry(0x09, 0, 0, 0, 6, 0))
	d.must(1, entry(0x08, 1, 0, 0, 1, 0, 1))
	d.logs("zero 512+1024", synced)
	d.must(0, entry(0x09, 0, 0, 0, 6, 1))

	d = started(t, true)
	d.must(1, write)
	begun, _ := d.files[0].Hold(t)
	d.Out32(0x14, 0x464001)
	if op := <-begun; op != "sync" || d.In32(0x1c) != 5 {
		t.Fatalf("a shutdown begins with a %s, and the status %#x", op, d.In32(0x1c))
	}
	d.Failover()
	d.Wait(t, "the end of the shutdown", func() bool { return d.Device.status == 9 })
	if log := d.files[1].Log(); !slices.Equal(log, []string{synced}) {
		t.Errorf("the host that takes over in a shutdown does %q", log)
	}
	d.enable(8)
}

// The other host does all that was in flight, once and in order, although the driver has used the queue's entries again. It discards nothing.
func TestCommandsInFlightAtAFailover(t *testing.T) {
	d := started(t, true)
	want := d.files[0].Data()
	first, second := diskiotest.Pattern(1, 1024), diskiotest.Pattern(2, 1024)
	copy(want[0:], first)
	copy(want[512:], second)
	clear(want[4096:4608])
	d.Put(dataAt, first)
	d.Put(dataAt+0x1000, second)
	d.Put(listAt, le.AppendUint64(le.AppendUint64(nil, 8<<32), 100))
	begun, _ := d.files[0].Hold(t)
	d.submit(1, transfer(1, 0, 2, dataAt), transfer(1, 1, 2, dataAt+0x1000), transfer(2, 0, 3, dataAt+0x2000), entry(0x08, 1, 0, 0, 8), entry(0x09, 1, listAt, 0, 0, 4), entry(0, 1, 0, 0))
	<-begun
	d.Put(sqAt(1), make([]byte, 8*64))
	d.Failover()
	seen := map[outcome]bool{}
	for range 6 {
		seen[d.next(1)] = true
	}
	for i := range uint16(6) {
		if !seen[outcome{id: d.id - i}] {
			t.Errorf("command %d has not succeeded: %v", d.id-i, seen)
		}
	}
	d.idle(1, "too many")
	mirror := d.files[0].Data()
	d.Do(func() {
		for _, w := range d.Writes {
			w.Apply(mirror)
		}
	})
	if !bytes.Equal(d.files[1].Data(), want) || !bytes.Equal(mirror, want) || !bytes.Equal(d.Get(dataAt+0x2000, 1536), want[:1536]) {
		t.Error("the disk, its mirror or what was read is not what was written")
	}
}

// Setup discards the whole disk at once, which is given back in pieces.
func TestDiscardOfAWholeDisk(t *testing.T) {
	d := started(t, false)
	d.files[0].Grow(600 << 20)
	d.Do(d.Device.Grow)
	for i, r := range [][2]uint64{{8, 0}, {0, 8}, {600<<11 - 16, 16}} {
		d.Put(listAt+16*uint64(i), le.AppendUint64(le.AppendUint64(nil, r[0]<<32), r[1]))
	}
	d.must(1, entry(0x09, 1, listAt, 0, 2, 4))
	d.logs("zero 0+4096", fmt.Sprintf("zero 8192+%d", 256<<20), fmt.Sprintf("zero %d+%d", 8192+256<<20, 256<<20), fmt.Sprintf("zero %d+%d", 8192+512<<20, 88<<20-8192))
}

// A driver that asks for it is notified that its disk has grown, only once until it has read the log; also if the disk
// grew while the guest moved.
func TestGrowth(t *testing.T) {
	d := started(t, false)
	d.MoveOnAccess = true
	event := entry(0x0c, 0, 0, 0)
	d.submit(0, event, event)
	listener := d.id - 1
	grow := func(sectors uint64) {
		d.files[0].Grow(int64(sectors) * 512)
		d.Do(d.Device.Grow)
	}
	grow(3000)
	d.idle(0, "that nobody has asked for")
	d.submit(0, entry(0x09, 0, 0, 0, 11, 1<<8))
	if d.next(0); d.next(0) != (outcome{listener, 0, 0x040002}) {
		t.Fatal("there is no notice")
	}
	grow(4000)
	d.idle(0, "before the log was read")
	if d.must(0, entry(0x02, 0xffff_ffff, dataAt, 0, 1023<<16|4)); le.Uint64(d.Get(dataAt, 8)) != 1 || le.Uint64(d.identify(0, 1)) != 4000 {
		t.Fatal("the log names no namespace, or that has another size")
	}
	d.files[0].Grow(5000 * 512)
	if d.Move(); d.next(0).id != listener+1 || le.Uint64(d.identify(0, 1)) != 5000 {
		t.Error("no notice on the other host")
	}
	small := newDriver(t, diskio.Config{}, false)
	if err := small.Restore(small.Device, d.Save(d.Device)); !errors.Is(err, platform.ErrState) {
		t.Errorf("the state on a host with a smaller disk: %v", err)
	}
}

// A write waits for space while reads continue, and its guest is paused. A failure is reported, unless it is held for
// the other host.
func TestFileFaults(t *testing.T) {
	hold := make(chan bool, 1)
	d := newDriver(t, diskio.Config{Failed: func(diskio.Error) bool { return <-hold }}, true)
	stands := false
	d.Device.Times = diskio.Times{DiskFull: time.Millisecond, IO: time.Hour, Check: time.Millisecond, Retry: time.Millisecond}
	d.Device.OnOverdue(func(waits bool) { stands = waits })
	d.enable(8)
	d.create(1, 8)
	fail := func(which string, err error) {
		d.files[0].Before(func(op string) error { return map[string]error{which: err}[op] })
	}
	fail("write", unix.ENOSPC)
	d.submit(1, transfer(1, 0, 1, dataAt))
	d.Wait(t, "the guest is to stand still", func() bool { return stands })
	d.must(1, transfer(2, 8, 1, dataAt+0x1000))
	fail("", nil)
	if o := d.next(1); o != (outcome{id: d.id - 1}) {
		t.Errorf("when there is space: %+v", o)
	}
	d.Wait(t, "the guest may run", func() bool { return !stands })
	for op, c := range map[string]struct {
		op     byte
		status uint16
	}{"read": {2, 0x281}, "write": {1, 0x280}, "sync": {0, 0x280}} {
		fail(op, unix.EIO)
		hold <- false
		if o := d.do(1, transfer(c.op, 0, 1, dataAt)); o.status != c.status {
			t.Errorf("a %s that fails: status %#x", op, o.status)
		}
	}
	fail("write", unix.EIO)
	d.submit(1, transfer(1, 0, 1, dataAt))
	hold <- true
	hold <- true // the first was taken
	d.Move()
	if o := d.next(1); o != (outcome{id: d.id}) {
		t.Errorf("a write that was held, on the other host: %+v", o)
	}
}

// No entry is overwritten that the driver has not taken, and commands wait in their queue meanwhile.
func TestFullCompletionQueue(t *testing.T) {
	d := started(t, false)
	for range 2 {
		d.submit(1, slices.Repeat([]command{transfer(2, 0, 1, dataAt)}, 7)...)
		d.Wait(t, "the commands that have space", func() bool { return len(d.Device.inflight) == 0 })
	}
	d.Out32(0x100c, 99) // no entry
	d.Move()
	seen := map[uint16]bool{}
	for range 14 {
		seen[d.next(1).id] = true
	}
	if len(seen) != 14 {
		t.Errorf("%d commands were completed", len(seen))
	}
}

// A guest can't fill the host's memory while the file stands still.
func TestBoundedMemory(t *testing.T) {
	d := newDriver(t, diskio.Config{}, false)
	d.enable(8)
	d.create(1, 128)
	d.Put(listAt, bytes.Repeat(le.AppendUint64(nil, dataAt), 127))
	_, release := d.files[0].Hold(t)
	d.submit(1, slices.Repeat([]command{entry(0x01, 1, dataAt, listAt, 0, 0, 1023)}, 40)...)
	d.Wait(t, "all that may wait", func() bool { return d.Device.full })
	d.Do(func() {
		if waiting, _ := d.Device.Held(); waiting > diskio.MaxHeldBytes+maxTransferBytes {
			t.Errorf("%d bytes wait", waiting)
		}
	})
	d.identify(1, 0)
	release()
	for range 40 {
		d.next(1)
	}
}

// Nothing arrives of a read that the driver has given up.
func TestAbandonedReads(t *testing.T) {
	for name, end := range map[string]func(*driver){
		"its queue is deleted":    func(d *driver) { d.must(0, entry(0x00, 0, 0, 0, 1)); d.must(0, entry(0x04, 0, 0, 0, 1)) },
		"the controller is reset": func(d *driver) { d.enable(8); d.create(1, 8) },
		"no more transfers":       func(d *driver) { d.SetBusMaster(false); d.SetBusMaster(true) },
		"the machine is reset": func(d *driver) {
			if d.Do(d.Device.Reset); !bytes.Equal(d.Save(d.Device), d.Other.Save(d.Other.Device)) {
				d.t.Error("it is not as at power-on")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := started(t, false)
			d.create(2, 8)
			begun, release := d.files[0].Hold(t)
			d.submit(1, transfer(2, 0, 1, dataAt))
			<-begun
			d.submit(2, transfer(2, 0, 1, dataAt+0x1000))
			other := d.id
			end(d)
			if release(); name == "its queue is deleted" && d.next(2) != (outcome{id: other}) {
				t.Error("the other queue's read is lost")
			}
			d.Device.Drain()
			d.Move()
			if d.Device.Drain(); !bytes.Equal(d.Get(dataAt, 512), make([]byte, 512)) {
				t.Error("data have arrived")
			}
			d.idle(1, "of a read that was given up")
		})
	}
}

func TestInterrupts(t *testing.T) {
	d := started(t, false)
	flush := func() {
		d.submit(1, entry(0, 1, 0, 0))
		d.Wait(t, "a completion", func() bool { return d.has(1) })
	}
	flush()
	for _, step := range []struct {
		name string
		do   func()
		high bool
	}{
		{"a completion", func() {}, true}, {"masked", func() { d.Out32(0x0c, 1) }, false}, {"unmasked", func() { d.Out32(0x10, 1) }, true},
		{"on the other host", d.Move, true}, {"taken", func() { d.next(1) }, false},
	} {
		if step.do(); d.Line() != step.high {
			t.Errorf("%s: the line is not %v", step.name, step.high)
		}
	}
	d.Store(d.Address(0x2010), 8, platform.LAPICBase)
	d.Store(d.Address(0x2018), 8, 0x41)
	d.Store(d.Config(d.Load(d.Config(0x34), 1)+2), 2, 0x8000)
	flush()
	for _, when := range []string{"a completion", "the other host, which can't know whether it has arrived"} {
		d.Do(func() {
			if m := d.MSIs[1]; m.Count != 1 || m.Data != 0x41 || d.Lines[platform.PCIInterrupt(d.Device.Slot())] {
				t.Errorf("%s: message %+v", when, m)
			}
		})
		d.Move()
	}
}

// Whatever a guest writes into queues, lists and registers, the controller's state is one that another host takes.
func FuzzGuest(f *testing.F) {
	for _, c := range [][2]command{
		{entry(0x06, 1, dataAt, 0), transfer(1, 0, 8, dataAt)}, {entry(0x05, 0, cqAt(2), 0, 7<<16|2, 3), entry(0x09, 1, listAt, 0, 1, 4)},
		{entry(0x02, 0, dataAt, 0, 4), entry(0x02, 1, dataAt, listAt, 0, 0, 23)}, {entry(0x00, 0, 0, 0, 1), entry(0x08, 1, 0, 0)},
	} {
		f.Add(c[0][:], c[1][:], le.AppendUint64(le.AppendUint64(nil, dataAt), dataAt), []byte{0x82, 2, 0, 0, 0, 0x80, 2, 0, 0, 0, 5, 1, 0x40, 0, 0})
	}
	f.Fuzz(func(t *testing.T, admin, io, list, writes []byte) {
		d := started(t, false)
		d.Put(sqAt(0)+2*64, admin)
		d.Put(sqAt(1), io)
		d.Put(listAt, list)
		for d.Out32(0x1008, 1); len(writes) >= 5; writes = writes[5:] {
			at := uint64(writes[0]&0x80)<<5 | uint64(writes[0]&0x1f)*4
			d.Out32(at, le.Uint32(writes[1:]))
			d.Load(d.Address(at+uint64(writes[1]%8)), 1<<(writes[2]%4))
		}
		d.Out32(0x1000, 4)
		d.Reload()
	})
}

func FuzzState(f *testing.F) {
	seed := started(f, false)
	_, release := seed.files[0].Hold(f)
	seed.submit(0, entry(0x0c, 0, 0, 0))
	seed.submit(1, transfer(1, 0, 8, dataAt), entry(0, 1, 0, 0))
	f.Add(seed.Save(seed.Device))
	release()
	f.Fuzz(func(t *testing.T, state []byte) {
		d := newDriver(t, diskio.Config{}, false)
		if d.Restore(d.Device, state) != nil {
			return
		}
		d.Activate(t, d.Device)
		for bell := range uint64(6) {
			d.Out32(0x1000+4*bell, 1)
		}
		d.Reload()
	})
}

package ahci

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/diskio/diskiotest"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/qtest"
)

const diskBytes = 2 << 20

// diskDriver drives port 0 of either model. Its numbers are the specification's.
type diskDriver struct {
	qtest.Device
	t testing.TB
}

// withDisk gives both hosts the same file, unless there is another.
func withDisk(t testing.TB, ram uint64, c diskio.Config, other ...diskio.File) (diskDriver, *diskiotest.Guest[*Disk]) {
	g := diskiotest.NewGuest(t, ram, 5, func(host int, p platform.Platform, h *pci.Host) (*Disk, error) {
		if host == 1 && other != nil {
			c.File = other[0]
		}
		return NewDisk(p, h, c)
	})
	d := diskDriver{g, t}
	d.start()
	return d, g
}

func patterned() *diskiotest.File { return diskiotest.NewFile(diskiotest.Pattern(1, diskBytes)) }

func (d diskDriver) start() {
	for _, w := range [][2]uint32{
		{0x04, 1<<31 | 1}, {0x04, 1<<31 | 2}, {0x100, listAt}, {0x108, framesAt}, {0x118, 0x16}, {0x12c, 0x301}, {0x12c, 0x300},
		{0x110, 0xffff_ffff}, {0x114, 0x7d40_00ff}, {0x118, 0x17},
	} {
		d.Out32(uint64(w[0]), w[1])
	}
}

func taskFile(command byte, lba uint64, count, features uint16) [20]byte {
	return [20]byte{0x27, 0x80, command, byte(features), byte(lba), byte(lba >> 8), byte(lba >> 16), 0x40,
		byte(lba >> 24), byte(lba >> 32), byte(lba >> 40), byte(features >> 8), byte(count), byte(count >> 8)}
}

// issue starts a command whose data lie at an address, in two regions.
func (d diskDriver) issue(slot uint64, frame [20]byte, at uint64, bytes uint32) {
	table, flags := append(frame[:], make([]byte, 0x80-20)...), uint32(5)
	if bytes > 0 {
		table = le.AppendUint64(le.AppendUint64(table, at), (256-1)<<32)
		table, flags = le.AppendUint64(le.AppendUint64(table, at+256), uint64(bytes-256-1)<<32), flags|2<<16
	}
	if op := accesses[frame[2]].op; op == diskio.Write || op == diskio.Discard {
		flags |= 0x40
	}
	d.Put(tablesAt+0x100*slot, table)
	d.Put(listAt+32*slot, le.AppendUint64(le.AppendUint64(nil, uint64(flags)), tablesAt+0x100*slot))
	if frame[2]&^1 == 0x60 {
		d.Out32(0x134, 1<<slot)
	}
	d.Out32(0x138, 1<<slot)
}

// finish serves interrupts until all commands have completed, or restarts the port after an error. It returns PxIS and PxTFD.
func (d diskDriver) finish() (events, taskFile uint32) {
	d.t.Helper()
	for busy := true; busy; {
		qtest.Await(d.t, "an interrupt", d.Line)
		now := d.In32(0x110)
		d.Out32(0x110, now)
		events |= now
		busy = events&(1<<30) == 0 && (d.In32(0x134)|d.In32(0x138) != 0 || d.Line())
	}
	if taskFile = d.In32(0x120); events&(1<<30) != 0 {
		d.Out32(0x118, 0x16)
		d.Out32(0x118, 0x17)
	}
	return events, taskFile
}

func (d diskDriver) expect(want uint32, frame [20]byte, bytes uint32) {
	d.t.Helper()
	d.issue(0, frame, dataAt, bytes)
	if _, got := d.finish(); got != want {
		d.t.Fatalf("command %x: task file %#x, want %#x", frame, got, want)
	}
}

func (d diskDriver) identify() []byte {
	d.expect(0x50, taskFile(0xec, 0, 0, 0), 512)
	return d.Get(dataAt, 512)
}

func (d diskDriver) putRanges(entries ...uint64) {
	list := make([]byte, 512)
	for i, e := range entries {
		le.PutUint64(list[8*i:], e)
	}
	d.Put(dataAt, list)
}

// exercise uses every kind of command on a patterned disk, and checks the data.
func (d diskDriver) exercise() qtest.Trace {
	trace := qtest.Trace{}
	run := func(name, kind string, frame [20]byte, bytes uint32) {
		d.issue(0, frame, dataAt, bytes)
		events, status := d.finish()
		trace.Note(name, status, d.Get(listAt+4, 4))
		trace.Note("events of "+kind, events)
	}
	d.start()
	trace.Note("port", d.In32(0x124), d.In32(0x128), d.In32(0x118), d.In32(0)>>30, d.Get(framesAt+0x42, 12))
	id := d.identify()
	trace.Note("serial, geometry and size", id[20:40], id[2:4], id[6:8], id[12:14], id[120:124], id[200:208])
	trace.Note("NCQ, LBA48, cache and TRIM", id[150], id[153], id[167], id[170]&0x20, id[338], id[212:214])
	for i, c := range []struct {
		write, read byte
		kind        string
	}{{0xca, 0xc8, "DMA"}, {0x35, 0x25, "DMA"}, {0x30, 0x20, "PIO"}, {0x34, 0x24, "PIO"}, {0xc5, 0xc4, "PIO"}, {0x39, 0x29, "PIO"}} {
		lba, data := uint64(300*i+1), diskiotest.Pattern(c.write, 512)
		d.Put(dataAt, data)
		run(fmt.Sprintf("write %x", c.write), c.kind+" writes", taskFile(c.write, lba, 1, 0), 512)
		run(fmt.Sprintf("read %x", c.read), c.kind+" reads", taskFile(c.read, lba-1, 2, 0), 1024)
		if !bytes.Equal(d.Get(dataAt+512, 512), data) {
			d.t.Errorf("command %x does not read what %x has written", c.read, c.write)
		}
		trace.Note("data", crc32.ChecksumIEEE(d.Get(dataAt, 512)))
	}
	run("256 sectors", "DMA reads", taskFile(0xc8, 5, 0, 0), 256*512)
	run("CHS", "DMA reads", [20]byte{0x27, 0x80, 0xc8, 4: 3, 5: 1, 7: 2, 12: 1}, 512)
	trace.Note("data", crc32.ChecksumIEEE(d.Get(dataAt, 256*512)))
	data := diskiotest.Pattern(9, 32*1024)
	d.Put(dataAt, data)
	for i, command := range []byte{0x61, 0x60} {
		for tag := range uint64(32) {
			d.issue(tag, taskFile(command, 2048+2*tag, uint16(tag<<3), 2), dataAt+uint64(i*len(data))+1024*tag, 1024)
		}
		events, status := d.finish()
		trace.Note("queued", events, status, d.Get(framesAt+0x58, 4))
	}
	if !bytes.Equal(d.Get(dataAt+uint64(len(data)), len(data)), data) {
		d.t.Error("queued reads differ from queued writes")
	}
	d.putRanges(8<<48 | 2048)
	run("trim", "DMA writes", taskFile(0x06, 0, 1, 1), 512)
	for _, command := range []byte{0xe7, 0xea, 0xe0, 0xe1, 0xe5, 0x40, 0x42} {
		run(fmt.Sprintf("command %x", command), "other commands", taskFile(command, 0, 1, 0), 0)
	}
	run("cache off", "other commands", taskFile(0xef, 0, 0, 0x82), 0)
	run("UDMA 2", "other commands", taskFile(0xef, 0, 0x42, 0x03), 0)
	id = d.identify()
	trace.Note("features", id[170]&0x20, id[176:178])
	run("packet command", "errors", taskFile(0xa1, 0, 0, 0), 512)
	run("beyond the end", "errors", taskFile(0x25, diskBytes/512-1, 2, 0), 1024)
	return trace
}

func diskTrace(t *testing.T, restless bool) qtest.Trace {
	d, g := withDisk(t, memory.MinSize, diskio.Config{File: patterned(), Serial: "ehr-0"})
	g.MoveOnAccess = restless
	return d.exercise()
}

func TestDiskMovesBetweenAnyTwoAccesses(t *testing.T) {
	qtest.Compare(t, diskTrace(t, true), diskTrace(t, false), nil)
}

func TestDiskAgreesWithQEMU(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(file, patterned().Data(), 0o600); err != nil {
		t.Fatal(err)
	}
	q := qtest.Start(t, "ich9-ahci,id=sata", 5, nil, "-drive", "if=none,id=d,format=raw,cache=unsafe,file="+file,
		"-device", "ide-hd,bus=sata.0,drive=d,serial=ehr-0,physical_block_size=4096")
	const seek = "the obsolete seek complete bit is always set"
	qtest.Compare(t, diskTrace(t, false), diskDriver{q, t}.exercise(), map[string]qtest.Difference{
		"beyond the end":      {Ours: "[1051 00000000]", Why: "ATA allows IDNF or ABRT"},
		"command e0":          {Ours: "[50 00000000]", Why: seek},
		"command e1":          {Ours: "[50 00000000]", Why: seek},
		"packet command":      {Ours: "[451 00000000]", Why: seek},
		"events of PIO reads": {Ours: "[2][2][2][2]", Why: "SATA ends a PIO read without a register frame"},
		"port":                {Ours: "[101 113 c017 3 500101000000000000000100]", Why: "the disk is ready after a reset, and obsolete device bits are 0"},
	})
}

func TestWhatReachesTheFile(t *testing.T) {
	f := patterned()
	f.Grow(8 << 40)
	d, g := withDisk(t, 4<<20, diskio.Config{File: f})
	does := func(frame [20]byte, bytes uint32, want ...string) {
		t.Helper()
		d.expect(0x50, frame, bytes)
		if got := f.Log(); !slices.Equal(got, want) {
			t.Errorf("command %x: %q, want %q", frame, got, want)
		}
	}
	data, fua := diskiotest.Pattern(7, 1025*512), taskFile(0x61, 0, 0, 1025)
	fua[7] |= 0x80
	d.Put(dataAt, data)
	does(fua, 1025*512, "write 0+524288", "write 524288+512", "sync 0+0")
	d.Put(dataAt, make([]byte, len(data)))
	if does(taskFile(0x25, 0, 1025, 0), 1025*512, "read 0+524288", "read 524288+512"); !bytes.Equal(d.Get(dataAt, len(data)), data) {
		t.Error("a long transfer is garbled")
	}
	does(taskFile(0x3d, 1, 1, 0), 512, "write 512+512", "sync 0+0")
	does(taskFile(0x35, 1, 1, 0), 512, "write 512+512")
	does(taskFile(0xea, 0, 0, 0), 0, "sync 0+0")
	d.putRanges(1<<48|1<<33, 7<<48|1<<33+1, 5, 1<<48|2)
	does(taskFile(0x06, 0, 1, 1), 512, "zero 4398046511104+4096", "zero 1024+512")
	does(taskFile(0xef, 0, 0, 0x82), 0, "sync 0+0")
	does(taskFile(0xca, 1, 1, 0), 512, "write 512+512", "sync 0+0")
	if len(g.Writes) != 7 {
		t.Errorf("%d of 7 changes are reported for the replica", len(g.Writes))
	}
	d.putRanges(1<<48|2, 2<<48|(1<<34-1))
	d.expect(0x451, taskFile(0x06, 0, 1, 1), 512)
	if d.expect(0x451, taskFile(0x35, 0, 2, 0), 512); f.Log() != nil {
		t.Error("a refused command has reached the file")
	}
}

func TestWriteInFlightAtAFailover(t *testing.T) {
	for _, frame := range [][20]byte{taskFile(0x61, 4, 5<<3, 1), taskFile(0x35, 4, 1, 0)} {
		first, other, data := patterned(), patterned(), diskiotest.Pattern(99, 512)
		d, g := withDisk(t, memory.MinSize, diskio.Config{File: first}, other)
		begun, _ := first.Hold(t)
		d.Put(dataAt, data)
		d.issue(5, frame, dataAt, 512)
		<-begun
		g.Failover()
		if _, status := d.finish(); status != 0x50 || !bytes.Equal(other.Data()[2048:2560], data) {
			t.Errorf("command %#x ends with %#x, or is not on the other disk", frame[2], status)
		}
	}
}

// The replica's disk has only the reported pieces when the failover happens.
func TestFailoverBetweenPiecesOfQueuedWrites(t *testing.T) {
	const commands, size = 3, pieceBytes + 512
	data := diskiotest.Pattern(99, commands*size)
	for landed := range 2 * commands {
		first, other := patterned(), patterned()
		d, g := withDisk(t, 4<<20, diskio.Config{File: first}, other)
		var begun atomic.Int64
		first.Before(func(string) error {
			if begun.Add(1) > int64(landed) {
				<-t.Context().Done()
			}
			return nil
		})
		d.Put(dataAt, data)
		for tag := range uint64(commands) {
			d.issue(tag, taskFile(0x61, tag*size/512, uint16(tag<<3), size/512), dataAt+tag*size, size)
		}
		qtest.Await(t, "the pieces", func() (reported bool) {
			g.Do(func() { reported = len(g.Writes) == landed })
			return reported
		})
		for _, w := range g.Writes {
			other.WriteAt(w.Data, w.Offset)
		}
		g.Failover()
		if _, status := d.finish(); status != 0x50 || !bytes.HasPrefix(other.Data(), data) {
			t.Errorf("after %d pieces: status %#x, or the data differs", landed, status)
		}
	}
}

func TestQueuedErrorIsLogged(t *testing.T) {
	f := patterned()
	d, g := withDisk(t, memory.MinSize, diskio.Config{File: f, ReadOnly: true})
	g.MoveOnAccess = true
	f.Before(func(string) error { return errors.New("bad sector") })
	d.issue(9, taskFile(0x60, 77, 9<<3, 1), dataAt, 512)
	if qtest.Await(t, "the error", d.Line); d.In32(0x134) != 1<<9 {
		t.Error("the failed command looks complete")
	}
	d.finish()
	d.expect(0x50, taskFile(0x2f, 0x10, 1, 0), 512)
	if log := d.Get(dataAt, 512); !bytes.HasPrefix(log, []byte{9, 0, 0x51, 0x40, 77}) || log[511]+9+0x51+0x40+77+0x40 != 0 {
		t.Errorf("the log is %x", log)
	}
	f.Before(nil)
	d.expect(0x451, taskFile(0x61, 0, 0, 1), 512) // it is read-only
	d.expect(0x50, taskFile(0x60, 0, 0, 1), 512)
}

func TestCancelledQueuedReadsNeverArrive(t *testing.T) {
	for _, w := range [][2]uint32{{0x118, 0x16}, {0x12c, 1}, {0x04, 1}, {}} {
		f := patterned()
		d, g := withDisk(t, memory.MinSize, diskio.Config{File: f})
		begun, release := f.Hold(t)
		d.issue(0, taskFile(0x60, 0, 0, 1), dataAt, 512)
		<-begun
		d.Out32(uint64(w[0]), w[1])
		g.SetBusMaster(w[0] != 0)
		g.SetBusMaster(true)
		release()
		g.Device.Drain()
		g.Reload()
		g.Wait(t, "the queue", func() bool { return g.Device.InFlight() == 0 })
		if !bytes.Equal(d.Get(dataAt, 512), make([]byte, 512)) {
			t.Errorf("data have arrived after the write %x", w)
		}
	}
}

// Linux would disable a disk that has another size after a link reset.
func TestDiskGrowsAtTheNextBoot(t *testing.T) {
	f := patterned()
	d, g := withDisk(t, memory.MinSize, diskio.Config{File: f, LogicalBlock: 4096})
	before := d.identify()
	f.Grow(4 << 40)
	g.Do(g.Device.Grow)
	g.Move()
	if d.start(); !bytes.Equal(d.identify(), before) {
		t.Error("the disk has changed under its driver")
	}
	g.Do(g.Device.Reset)
	g.SetBusMaster(true)
	d.start()
	if id := d.identify(); le.Uint64(id[200:]) != 1<<30 || le.Uint32(id[120:]) != 1<<28-1 || le.Uint16(id[212:]) != 0x5000 || le.Uint32(id[234:]) != 2048 {
		t.Errorf("after a reset: %x", id)
	}
}

func FuzzDisk(f *testing.F) {
	for _, frame := range [][20]byte{taskFile(0x61, 1, 0, 2), taskFile(0x06, 0, 1, 1), taskFile(0x2f, 0x10, 1, 0), taskFile(0xc4, 1, 1, 0)} {
		f.Add(frame[:], []byte{6: 1}, []byte{0x4e, 3, 0, 0, 0, 0x46, 0x16, 0, 0, 0})
	}
	f.Fuzz(func(t *testing.T, table, data, writes []byte) {
		d, g := withDisk(t, memory.MinSize, diskio.Config{File: diskiotest.NewFile(make([]byte, 64<<10))})
		d.Put(dataAt, data)
		d.issue(0, [20]byte(append(bytes.Clone(table), make([]byte, 20)...)), dataAt, 4096)
		for d.Put(tablesAt, table); len(writes) >= 5; writes = writes[5:] {
			d.Out32(4*uint64(writes[0]), le.Uint32(writes[1:]))
		}
		g.Reload()
		g.Wait(t, "the queue", func() bool { return g.Device.InFlight() == 0 })
	})
}

func FuzzDiskState(f *testing.F) {
	config := diskio.Config{File: patterned()}
	d, seed := withDisk(f, memory.MinSize, config)
	d.identify()
	f.Add(seed.Save(seed.Device))
	f.Fuzz(func(t *testing.T, state []byte) {
		d, g := withDisk(t, memory.MinSize, config)
		if d.issue(0, taskFile(0x60, 0, 0, 1), dataAt, 512); g.Restore(g.Device, state) == nil {
			g.Activate(t, g.Device)
			g.Reload()
		}
	})
}

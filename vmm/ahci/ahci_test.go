package ahci

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/diskio/diskiotest"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// Where the driver has its things. It uses one port at a time.
const (
	listAt   = 0x1000
	framesAt = 0x2000
	tablesAt = 0x4000
	dataAt   = 0x10000
	block    = cdimage.Block
)

// driver does what storahci does, whose ways include those of Linux and firmware. Its numbers are the specification's, not the model's.
type driver struct {
	*diskiotest.Guest[*Controller]
	t     testing.TB
	port  uint64 // where its registers are
	slot  uint32 // of the last command
	fails chan diskio.Error
}

func medium(t testing.TB, seed byte, blocks int) (*diskio.Medium, *diskiotest.File) {
	t.Helper()
	b := diskiotest.Pattern(seed, blocks*block)
	copy(b[16*block+1:], "CD001")
	f := diskiotest.NewFile(b)
	m, err := diskio.NewMedium(f, f.Size())
	if err != nil {
		t.Fatal(err)
	}
	return m, f
}

// newDriver starts port 0. The hosts have these media.
func newDriver(t testing.TB, ram uint64, first, other [Drives]*diskio.Medium) *driver {
	t.Helper()
	d := &driver{t: t, fails: make(chan diskio.Error, 16)}
	d.Guest = diskiotest.NewGuest(t, ram, 5, func(host int, p platform.Platform, h *pci.Host) (*Controller, error) {
		return New(p, h, [][Drives]*diskio.Medium{first, other}[host], func(e diskio.Error) { d.fails <- e })
	})
	d.Out32(0x04, 1<<31|2)
	d.start(0)
	return d
}

func with(t testing.TB, media ...*diskio.Medium) *driver {
	t.Helper()
	var all [Drives]*diskio.Medium
	copy(all[:], media)
	return newDriver(t, memory.MinSize, all, all)
}

func (d *driver) in(register uint64) uint32     { return d.In32(d.port + register) }
func (d *driver) out(register uint64, v uint32) { d.Out32(d.port+register, v) }

func (d *driver) want(what string, got, want uint32) {
	d.t.Helper()
	if got != want {
		d.t.Fatalf("%s: %#x, want %#x", what, got, want)
	}
}

// start stops a port, resets its link and starts it.
func (d *driver) start(port uint64) {
	d.t.Helper()
	d.port = 0x100 + 0x80*port
	d.out(0x18, d.in(0x18)&^0x11)
	d.want("the engines of a port that is stopped", d.in(0x18)&0xc011, 0)
	d.out(0x00, listAt)
	d.out(0x08, framesAt)
	d.out(0x18, 0x16)
	d.out(0x2c, 0x301)
	d.want("the status during a reset", d.in(0x20)&0x80, 0x80)
	d.out(0x2c, 0x300)
	d.want("the link", d.in(0x28)&0xf0f, 0x103)
	d.want("busy, data and error", d.in(0x20)&0x89, 0)
	d.want("the signature", d.in(0x24), 0xeb140101)
	d.out(0x10, 0xffff_ffff)
	d.out(0x14, 0x7d40_00ff)
	d.out(0x18, 0x17)
	d.want("the engines of a port that runs", d.in(0x18)&0xc011, 0xc011)
}

// prepare writes a command into the next slot. Its data go to dataAt, in regions of those sizes.
func (d *driver) prepare(frame [20]byte, packet []byte, regions ...uint32) (bit uint32) {
	d.slot = (d.slot + 7) % 32
	at := tablesAt + 0x400*uint64(d.slot)
	table := make([]byte, 0x80)
	copy(table, frame[:])
	copy(table[0x40:], packet)
	to := uint64(dataAt)
	for _, n := range regions {
		table = le.AppendUint32(le.AppendUint32(le.AppendUint64(table, to), 0), n-1)
		to += uint64(n)
	}
	d.Put(at, table)
	d.Put(listAt+32*uint64(d.slot), le.AppendUint64(le.AppendUint32(le.AppendUint32(nil, 0x25|uint32(len(regions))<<16), 0), at))
	return 1 << d.slot
}

func (d *driver) issue(packet []byte, regions ...uint32) {
	d.out(0x38, d.prepare([20]byte{0x27, 0x80, 0xa0, 1}, packet, regions...))
}

// outcome serves the interrupt. It returns the data, or the task file after an error.
func (d *driver) outcome() (data []byte, failed uint32) {
	d.t.Helper()
	d.Wait(d.t, "an interrupt", func() bool { return d.Lines[platform.PCIInterrupt(d.Device.Slot())] })
	d.want("the port that asks", d.In32(0x08), 1<<((d.port-0x100)/0x80))
	events := d.in(0x10)
	d.out(0x10, events)
	if d.Line() {
		d.t.Fatal("the line stays high")
	}
	if events&(1<<30) != 0 {
		failed = d.in(0x20)
		d.want("the slot that has failed", d.in(0x18)>>8&0x1f, d.slot)
		d.want("what is issued after an error", d.in(0x38), 1<<d.slot)
		d.want("the registers in the frame", uint32(le.Uint16(d.Get(framesAt+0x42, 2))), failed)
		d.out(0x18, 0x16)
		d.want("what is issued in a port that is stopped", d.in(0x38), 0)
		d.out(0x18, 0x17)
		return nil, failed
	}
	d.want("other events than frames", events&^3, 0)
	d.want("what is issued", d.in(0x38), 0)
	return d.Get(dataAt, int(le.Uint32(d.Get(listAt+32*uint64(d.slot)+4, 4)))), 0
}

// sensed is outcome for a packet: key, code and qualifier of an error.
func (d *driver) sensed() (data []byte, why uint32) {
	d.t.Helper()
	data, failed := d.outcome()
	if failed == 0 {
		return data, 0
	}
	s, again := d.ask(0x03, 0, 0, 0, 18)
	if again != 0 || len(s) != 18 || uint32(s[2]) != failed>>12 {
		d.t.Fatalf("the task file %#x, and the sense %x", failed, s)
	}
	return nil, uint32(s[2])<<16 | uint32(s[12])<<8 | uint32(s[13])
}

func (d *driver) ask(packet ...byte) (data []byte, why uint32) {
	d.t.Helper()
	d.issue(packet, 2, 1022, 0x8000)
	return d.sensed()
}

func read10(first uint32, blocks uint16) []byte {
	return be.AppendUint16(append(be.AppendUint32([]byte{0x28, 0}, first), 0), blocks)
}

func (d *driver) set(drive int, m *diskio.Medium) {
	d.t.Helper()
	for _, h := range []diskiotest.Host[*Controller]{d.Host, d.Other} {
		var err error
		if h.Do(func() { err = h.Device.SetMedium(drive, m) }); err != nil {
			d.t.Fatal(err)
		}
	}
}

// A driver finds both drives and reads them, on another host at each access to a register.
func TestDriverFindsAndReadsTheDrives(t *testing.T) {
	a, fileA := medium(t, 1, 40)
	b, fileB := medium(t, 2, 50)
	d := with(t, a, b)
	d.want("the class", uint32(d.Load(d.Config(8), 4))>>8, 0x010601)
	d.want("the type of the last base address register", uint32(d.Load(d.Config(0x24), 4))&0xf, 0)
	d.MoveOnAccess = true
	d.Out32(0x04, 1<<31|1)
	d.want("the controller after its reset", d.In32(0x04), 1<<31)
	d.want("the ports", d.In32(0x0c), 3)
	d.Out32(0x04, 1<<31|2)
	for port, f := range []*diskiotest.File{fileA, fileB} {
		d.start(uint64(port))
		d.out(0x38, d.prepare([20]byte{0x27, 0x80, 0xec}, nil, 512))
		if _, failed := d.outcome(); failed&0xff01 != 0x0401 || !bytes.Equal(d.Get(framesAt+0x45, 2), []byte{0x14, 0xeb}) {
			t.Fatalf("asked for a disk's identity: %#x, %x", failed, d.Get(framesAt+0x40, 20))
		}
		d.out(0x38, d.prepare([20]byte{0x27, 0x80, 0xa1}, nil, 512))
		if id, _ := d.outcome(); len(id) != 512 || le.Uint16(id) != 0x85c0 || string(id[54:60]) != "oPllxu" || d.Get(framesAt+0x20+15, 1)[0] != 0x50 {
			t.Fatalf("the identity: %x, after the frame %x", id, d.Get(framesAt+0x20, 20))
		}
		d.out(0x38, d.prepare([20]byte{0x27, 0x80, 0xef, 3, 12: 0x45}, nil))
		_, failed := d.outcome()
		d.want("the transfer mode is set", failed, 0)
		if got, _ := d.ask(0x25); len(got) != 8 || int64(be.Uint32(got)+1)*int64(be.Uint32(got[4:])) != f.Size() {
			t.Fatalf("the capacity: %x", got)
		}
		for _, packet := range [][]byte{read10(17, 9), {0xa8, 5: 17, 9: 9}, {0xbe, 5: 17, 8: 9, 9: 0x10}} {
			d.Put(dataAt, make([]byte, 9*block))
			if got, why := d.ask(packet...); !bytes.Equal(got, f.Data()[17*block:26*block]) {
				t.Fatalf("port %d, %x: %d other bytes, sense %06x", port, packet, len(got), why)
			}
		}
	}
}

func TestPackets(t *testing.T) {
	const cd, dvd = 1000, 2_800_000 // blocks
	for _, c := range []struct {
		name   string
		blocks int64
		packet [12]byte
		length int
		begins string
		sense  sense
	}{
		{"inquiry", 0, [12]byte{0x12, 4: 96}, 36, "\x05\x80\x00\x22\x1f\x00\x00\x00Pollux  DVD-ROM ", good},
		{"inquiry of five bytes", cd, [12]byte{0x12, 4: 5}, 5, "\x05\x80", good},
		{"vital pages", cd, [12]byte{0x12, 1, 4: 255}, 5, "\x05\x00\x00\x01\x00", good},
		{"serial number", cd, [12]byte{0x12, 1, 0x80, 4: 255}, 0, "", invalidField},
		{"ready", cd, [12]byte{}, 0, "", good},
		{"empty", 0, [12]byte{}, 0, "", noMedium},
		{"capacity of nothing", 0, [12]byte{0x25}, 0, "", noMedium},
		{"write", cd, [12]byte{0x2a, 8: 1}, 0, "", invalidCommand},
		{"write to nothing", 0, [12]byte{0x2a, 8: 1}, 0, "", invalidCommand},
		{"read of no blocks", cd, [12]byte{0x28}, 0, "", good},
		{"read over the end", cd, [12]byte{0x28, 4: 3, 5: 0xe7, 8: 2}, 0, "", outOfRange},
		{"read that wraps around", cd, [12]byte{0xa8, 0, 255, 255, 255, 255, 9: 2}, 0, "", outOfRange},
		{"raw sectors", cd, [12]byte{0xbe, 8: 1, 9: 0xf8}, 0, "", invalidField},
		{"tracks", cd, [12]byte{0x43, 8: 99}, 20, "\x00\x12\x01\x01\x00\x14\x01\x00\x00\x00\x00\x00\x00\x14\xaa\x00\x00\x00\x03\xe8", good},
		{"the end as a time", cd, [12]byte{0x43, 2, 6: 0xaa, 8: 99}, 12, "\x00\x0a\x01\x01\x00\x14\xaa\x00\x00\x00\x0f\x19", good},
		{"the end of a DVD as a time", dvd, [12]byte{0x43, 2, 6: 0xaa, 8: 99}, 12, "\x00\x0a\x01\x01\x00\x14\xaa\x00\x00\xff\x3b\x4a", good},
		{"track 2", cd, [12]byte{0x43, 6: 2, 8: 99}, 0, "", invalidField},
		{"sessions, asked the old way", cd, [12]byte{0x43, 8: 12, 9: 0x40}, 12, "\x00\x0a\x01\x01\x00\x14\x01", good},
		{"raw contents", cd, [12]byte{0x43, 2, 2, 8: 99}, 48, "\x00\x2e\x01\x01\x01\x14\x00\xa0", good},
		{"configuration's header", dvd, [12]byte{0x46, 8: 8}, 8, "\x00\x00\x00\x40\x00\x00\x00\x10", good},
		{"profiles", cd, [12]byte{0x46, 2, 8: 99}, 20, "\x00\x00\x00\x10\x00\x00\x00\x08\x00\x00\x03\x08\x00\x10\x00\x00\x00\x08\x01\x00", good},
		{"what an empty drive can read now", 0, [12]byte{0x46, 1, 3: 0x10, 8: 99}, 8, "\x00\x00\x00\x04\x00\x00\x00\x00", good},
		{"a feature for writing", dvd, [12]byte{0x46, 2, 3: 0x20, 8: 99}, 8, "\x00\x00\x00\x04", good},
		{"classes of events", cd, [12]byte{0x4a, 1, 8: 8}, 4, "\x00\x02\x80\x10", good},
		{"no event", cd, [12]byte{0x4a, 1, 4: 0x52, 8: 8}, 8, "\x00\x06\x04\x10\x00\x02", good},
		{"events without asking", cd, [12]byte{0x4a, 4: 0x10, 8: 8}, 0, "", invalidField},
		{"abilities", cd, [12]byte{0x5a, 2: 0x2a, 8: 128}, 30, "\x00\x1c\x01\x00\x00\x00\x00\x00\x2a\x14\x0b\x00", good},
		{"all modes", 0, [12]byte{0x5a, 2: 0x3f, 8: 128}, 42, "\x00\x28\x70", good},
		{"saved modes", cd, [12]byte{0x5a, 2: 0xea, 8: 128}, 0, "", notSaved},
		{"the disc", cd, [12]byte{0x51, 8: 99}, 34, "\x00\x20\x0e\x01\x01\x01\x01", good},
		{"a DVD's protection", dvd, [12]byte{0xad, 7: 1, 9: 8}, 8, "\x00\x06\x00\x00\x00\x00", good},
		{"a DVD's layers", dvd, [12]byte{0xad, 8: 9}, 2052, "\x08\x02\x00\x00\x01\x0f\x01\x00\x00\x03\x00\x00\x00\x2d\xb9\x7f", good},
		{"a CD's layers", cd, [12]byte{0xad, 8: 9}, 0, "", wrongMedium},
		{"the mechanism", 0, [12]byte{0xbd, 9: 8}, 8, "\x00", good},
	} {
		data, read, s := new(drive).execute(c.packet, c.blocks*block)
		if len(data) != c.length || !bytes.HasPrefix(data, []byte(c.begins)) || s != c.sense || read.blocks != 0 {
			t.Errorf("%s: %d bytes %.24x, %+v, sense %x", c.name, len(data), data, read, s)
		}
	}
}

// Firmware reads a whole file at once, into regions of any size.
func TestLongRead(t *testing.T) {
	const blocks = 1100
	m, f := medium(t, 3, blocks+1)
	media := [Drives]*diskio.Medium{m}
	d := newDriver(t, 4<<20, media, media)
	f.Log()
	d.issue(read10(1, blocks), 1<<20+6, blocks*block-1<<20-6)
	if got, _ := d.sensed(); !bytes.Equal(got, f.Data()[block:]) {
		t.Errorf("%d other bytes", len(got))
	}
	if log := f.Log(); len(log) != 3 {
		t.Errorf("the medium is read by %q", log)
	}
	d.issue(read10(1, 2), block)
	_, why := d.sensed()
	d.want("a read into too little memory", why, 0x052400)
}

// The guest is notified of each change, by an event and by an error, and of one that it makes itself.
func TestMediumChanges(t *testing.T) {
	a, _ := medium(t, 1, 20)
	b, fileB := medium(t, 2, 30)
	d := with(t, a)
	d.MoveOnAccess = true
	finds := func(what, event string, whys ...uint32) {
		t.Helper()
		for _, want := range []string{event, "\x00" + event[1:]} {
			if got, _ := d.ask(0x4a, 1, 0, 0, 0x10, 0, 0, 0, 8); string(got[4:6]) != want {
				t.Fatalf("%s: the event is %x, want %x", what, got, want)
			}
		}
		for _, want := range whys {
			_, why := d.ask(0)
			d.want(what, why, want)
		}
	}
	finds("at power-on", "\x00\x02", 0)
	d.ask(0x1e, 0, 0, 0, 1)
	_, why := d.ask(0x1b, 0, 0, 0, 2)
	d.want("the guest ejects what it has locked", why, 0x055302)
	d.set(0, nil)
	finds("taken out", "\x03\x00", 0x023a00)
	d.set(0, b)
	d.start(0)
	finds("put in before a reset", "\x02\x02", 0x062800, 0)
	if got, _ := d.ask(read10(29, 1)...); !bytes.Equal(got, fileB.Data()[29*block:]) {
		t.Error("the new medium's last block is another one")
	}
	d.set(0, b)
	finds("the same again", "\x00\x02", 0)
	d.ask(0x1b, 0, 0, 0, 2)
	finds("ejected by the guest", "\x02\x02", 0x062800, 0)
	d.Do(func() {
		if err := d.Device.SetMedium(Drives, a); err == nil {
			t.Error("there is a third drive")
		}
	})
}

// A read that is under way at a checkpoint is done by the host that takes over: from the same medium, or it fails.
func TestReadInFlightAtAFailover(t *testing.T) {
	same, sameFile := medium(t, 1, 20)
	other, _ := medium(t, 2, 20)
	for has, want := range map[*diskio.Medium]uint32{same: 0, other: 0x062800, nil: 0x023a00} {
		m, f := medium(t, 1, 20)
		d := newDriver(t, memory.MinSize, [Drives]*diskio.Medium{m}, [Drives]*diskio.Medium{has})
		begun, release := f.Hold(t)
		d.issue(read10(3, 1), block)
		<-begun
		d.Failover()
		got, why := d.sensed()
		if d.want("the read", why, want); want == 0 && !bytes.Equal(got, sameFile.Data()[3*block:4*block]) {
			t.Error("it has other data")
		}
		release()
		if d.Other.Stop(); !bytes.Equal(d.Other.RAM().Bytes()[dataAt:][:block], make([]byte, block)) {
			t.Error("the memory of the host before has changed after its last checkpoint")
		}
	}
}

// Nothing arrives of a read that the driver has given up, or the drive.
func TestAbandonedReads(t *testing.T) {
	for name, end := range map[string]func(*driver){
		"the port is stopped":     func(d *driver) { d.out(0x18, 0x16) },
		"the link is reset":       func(d *driver) { d.out(0x2c, 1) },
		"the controller is reset": func(d *driver) { d.Out32(0x04, 1) },
		"no more transfers":       func(d *driver) { d.SetBusMaster(false); d.SetBusMaster(true) },
		"the machine is reset":    func(d *driver) { d.Do(d.Device.Reset) },
		"it takes too long": func(d *driver) {
			_, why := d.sensed()
			d.want("the sense", why, 0x031100)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, f := medium(t, 1, 20)
			d := with(t, m)
			if name == "it takes too long" {
				d.Device.ports[0].queue.Times = diskio.Times{IO: time.Millisecond, Check: time.Millisecond}
			}
			begun, release := f.Hold(t)
			d.issue(read10(3, 1), block)
			if name != "it takes too long" {
				<-begun
			}
			end(d)
			release()
			if d.Device.Drain(); !bytes.Equal(d.Get(dataAt+32, block-32), make([]byte, block-32)) {
				t.Error("data have arrived")
			}
		})
	}
}

// A port executes nothing behind a command that has failed, and all in turn otherwise.
func TestErrorsHaltThePort(t *testing.T) {
	m, f := medium(t, 1, 20)
	d := with(t, m)
	packet := [20]byte{0x27, 0x80, 0xa0}
	d.out(0x38, d.prepare(packet, read10(1, 1), block)|d.prepare(packet, nil)|d.prepare(packet, read10(2, 1), block))
	d.Wait(t, "three commands", func() bool { return d.Device.ports[0].issued == 0 })
	if got, _ := d.outcome(); !bytes.Equal(got, f.Data()[2*block:3*block]) {
		t.Error("the last read has other data")
	}
	f.Before(func(string) error { return errors.New("scratched") })
	d.issue(read10(1, 1), block)
	_, why := d.sensed()
	if d.want("a medium that can't be read", why, 0x031100); (<-d.fails).Offset != block {
		t.Error("the wrong offset is reported to the host")
	}
	bad := d.prepare(packet, nil, 1<<20) // beyond the end of memory
	d.out(0x38, bad)
	behind := d.prepare(packet, nil)
	d.out(0x38, behind)
	d.want("the events", d.in(0x10), 1<<29)
	d.want("what is issued", d.in(0x38), bad|behind)
	d.Out32(0x04, 1<<31)
	if d.Line() {
		t.Error("the line is high although interrupts are off")
	}
}

func TestResets(t *testing.T) {
	m, _ := medium(t, 1, 20)
	d := with(t, m)
	d.Put(framesAt+0x40, make([]byte, 20))
	d.out(0x38, d.prepare([20]byte{0x27, 15: 4}, nil))
	d.want("the first frame of a reset by software", d.in(0x38)|d.in(0x20)&0x80, 0x80)
	d.out(0x38, d.prepare([20]byte{0x27}, nil))
	d.want("the second one", d.in(0x38)|d.in(0x20)&0x80, 0)
	d.want("the signature's frame", le.Uint32(d.Get(framesAt+0x44, 4)), 0xeb1401)
	d.ask(0x1e, 0, 0, 0, 1)
	d.issue([]byte{0xff})
	if d.Do(d.Device.Reset); !bytes.Equal(d.Save(d.Device), d.Other.Save(d.Other.Device)) || d.Line() {
		t.Error("after a reset of the machine the controller is not as at power-on")
	}
}

// Whatever a guest writes into its command list and the registers, the controller's state is one that another host takes.
func FuzzGuest(f *testing.F) {
	for _, packet := range [][]byte{read10(1, 3), {0x43, 2, 2, 8: 99}, {0x46, 8: 99}, {0x5a, 2: 0x3f, 8: 99}, {0xad, 8: 9}} {
		f.Add(packet, []byte{0x27, 0x80, 0xa0}, []byte{5, 0, 1}, []byte{0x4e, 0x80, 0, 0, 0, 0x46, 0x16, 0, 0, 0})
	}
	m, file := medium(f, 1, 20)
	f.Fuzz(func(t *testing.T, packet, table, header, writes []byte) {
		var p [12]byte
		copy(p[:], packet)
		new(drive).execute(p, 1<<35)
		defer file.Log()
		d := with(t, m)
		d.prepare([20]byte{}, p[:], 0x2000)
		d.Put(tablesAt+0x400*uint64(d.slot), table)
		d.Put(listAt+32*uint64(d.slot), header)
		for ; len(writes) >= 5; writes = writes[5:] {
			d.Out32(4*uint64(writes[0]), le.Uint32(writes[1:]))
			d.Load(d.Address(uint64(writes[0])*3), 1<<(writes[1]%4))
		}
		d.Reload()
	})
}

func FuzzState(f *testing.F) {
	m, _ := medium(f, 1, 20)
	seed := with(f, m)
	seed.issue([]byte{0xff})
	f.Add(seed.Save(seed.Device))
	f.Fuzz(func(t *testing.T, state []byte) {
		d := with(t, m)
		if d.Restore(d.Device, state) == nil {
			d.Activate(t, d.Device)
			d.Reload()
		}
	})
}

// SeaBIOS up to 1.16.2 polls for DHRS alone, and would wait 32 s for each command to an empty drive.
func TestFailedCommandSetsDHRS(t *testing.T) {
	d := with(t)
	d.issue([]byte{0x00})
	d.want("the events", d.in(0x10), 1<<30|1)
}

package e1000

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/qtest"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

func (d *driver) probe(trace qtest.Trace) {
	for _, at := range []uint64{0, 8, 0x10, 0x18, 0x38, 0xc0, 0xd0, 0x100, 0x400, 0x410, 0xe00, 0xf00, 0x1000, 0x1008, 0x1010, 0x2170, 0x3840, 0x5000, 0x5400, 0x5404, 0x5b50} {
		trace.Note(fmt.Sprintf("register %#x", at), d.In32(at))
	}
	for _, at := range []uint32{0x38, 0x2160, 0x2168, 0x2800, 0x2804, 0x2808, 0x2810, 0x2818, 0x3800, 0x3808, 0x3810, 0x5200, 0x5600, 0xf00} {
		d.set(at, 0xffff_ffff)
		trace.Note(fmt.Sprintf("writable in %#x", at), d.In32(uint64(at)))
		d.set(at, 0)
	}
	var total uint16
	for word := range uint32(64) {
		d.set(0x14, word<<2|1)
		v := d.In32(0x14)
		if total += uint16(v >> 16); word < 3 {
			trace.Note("NVM address", v)
		}
	}
	if total != 0xbaba {
		d.t.Errorf("the NVM's sum is %#x", total)
	}
	for _, number := range []uint32{0, 1, 2, 3, 4, 5, 9, 10, 15, 16, 17} {
		trace.Note(fmt.Sprint("PHY ", number), d.phy(number))
	}
	d.set(0xc8, 4)
	trace.Note("masked interrupt", fmt.Sprint(d.Line()))
	d.set(0x18, 1<<27, 0xe0, 4, 0xd0, 5)
	trace.Note("auto-masked interrupt", fmt.Sprint(d.Line()), d.In32(0xc0), fmt.Sprint(d.Line()), d.In32(0xc0), d.In32(0xd0))
	d.set(0x18, 0, 0, 4)
	trace.Note("master disable", d.In32(8)>>19)
}

func (d *driver) exerciseReceive(trace qtest.Trace) {
	const tag, group = "\x81\x00\x20\x05", "\x01\x00\x5e\x00\x00\xfb"
	for _, format := range []struct {
		name        string
		rctl, rfctl uint32
	}{{"legacy", 0, 0}, {"extended", 0, 1 << 15}, {"split", 1 << 10, 1 << 15}} {
		d.start(receiveOn|1<<5|1<<18|format.rctl, format.rfctl)
		d.set(0x5600, 1<<5, 0x5200+0xfb0/32*4, 1<<(0xfb0%32))
		for _, filtered := range [][]byte{ethernet(peerMAC, "", 61), ethernet("\x01\x00\x5e\x00\x00\x01", "", 62), ethernet(ownMAC, "\x81\x00\x00\x06", 63)} {
			d.arrive(filtered)
		}
		for _, p := range [][]byte{ethernet(ownMAC, "", 1514), ethernet(string(broadcast[:]), "", 42), ethernet(group, "", 99), ethernet(ownMAC, tag, 200), ethernet(ownMAC, "", 9014)} {
			d.arrive(p)
			got, descriptors := d.receive(format.rfctl != 0)
			if want := bytes.Replace(p, []byte(tag), nil, 1); !bytes.HasPrefix(got, want) || len(got) != max(60, len(want)) {
				d.t.Errorf("%s: a frame of %d bytes arrives as %d: %.40x", format.name, len(p), len(got), got)
			}
			trace.Note(fmt.Sprint(format.name, " descriptors of ", len(p)), descriptors, d.In32(0x2810), d.In32(0xc0)&0x85)
		}
		trace.Note("received", d.In32(0x4074), d.In32(0x4074))
	}
	d.start(receiveOn&^(1<<26), 0)
	d.arrive(ethernet(ownMAC, "", 1600))
	d.arrive(ethernet(ownMAC, "", 100))
	p, descriptors := d.receive(false)
	trace.Note("with CRC", descriptors)
	trace.Note("CRC", p[100:])
	d.start(receiveOn, 0)
	p, _ = tcpPacket(4, 100, true)
	copy(p, ownMAC)
	d.arrive(p)
	_, descriptors = d.receive(false)
	trace.Note("checksum verdict", descriptors[4:6])
}

func (d *driver) exercise() qtest.Trace {
	trace := qtest.Trace{}
	d.probe(trace)
	d.exerciseReceive(trace)
	d.start(receiveOn, 0)
	trace.Note("legacy packet", d.transmit(ethernet(peerMAC, "", 100), 0, 0), d.sent(), d.In32(0xc0), d.In32(0x3810))
	trace.Note("tagged packet", d.transmit(ethernet(peerMAC, "", 100), 0x40<<24, 0x2005<<16), d.sent())
	for _, c := range []struct{ version, context, options uint32 }{{4, 0x23, 3}, {6, 0x21, 2}} {
		p, tcpAt := tcpPacket(int(c.version), 33, true)
		d.context(tcpAt, c.context<<24, 0)
		status, got := d.transmit(p, 0x201<<20, c.options<<8), d.sent()
		if sum(int(be.Uint16(p[tcpAt+16:])), got[tcpAt:]) != 0xffff || c.version == 4 && sum(0, got[14:34]) != 0xffff {
			d.t.Errorf("wrong checksums in %x", got)
		}
		trace.Note(fmt.Sprint("checksums of IPv", c.version), status, got, d.In32(0x3810))
	}
	trace.Note("sent", d.In32(0x4080), d.In32(0x40d4))
	return trace
}

func TestMovesBetweenAnyTwoAccesses(t *testing.T) {
	calm, _ := newDriver(t)
	restless, g := newDriver(t)
	g.MoveOnAccess = true
	qtest.Compare(t, restless.exercise(), calm.exercise(), nil)
}

func TestAgreesWithQEMU(t *testing.T) {
	d, _ := newDriver(t)
	qtest.Compare(t, d.exercise(), newQEMUDriver(t).exercise(), map[string]qtest.Difference{
		"CRC":                   {Ours: "[31eceb77]", Why: "QEMU fills the CRC with zeros"},
		"with CRC":              {Ours: "[6800000003000000]", Why: "QEMU 7.2 spends a second descriptor on the CRC"},
		"checksum verdict":      {Ours: "[0300]", Why: "the guest verifies checksums itself"},
		"auto-masked interrupt": {Ours: "[74727565 80000004 66616c7365 0 1]", Why: "QEMU 7.2 clears ICR before it decides whether to apply IAM"},
		"PHY 1":                 {Ours: "[1821796d]", Why: "auto-negotiation takes no time"},
		"PHY 5":                 {Ours: "[182541e1]", Why: "the partner has acknowledged, and offers neither 100BASE-T4 nor pause frames, which the port drops"},
		"PHY 9":                 {Ours: "[18290300]", Why: "a NIC is no repeater, and does not ask to be master"},
		"register 0x0":          {Ours: "[100241]", Why: "no software-defined pin is high"},
		"register 0x8":          {Ours: "[80683]", Why: "PHYRA is set after power-on"},
		"register 0xe00":        {Ours: "[70602]", Why: "LED modes depend on the board"},
		"register 0x1010":       {Ours: "[80040000]", Why: "CFG_DONE is set from the start, because Linux waits for it"},
		"register 0x5b50":       {Ours: "[0]", Why: "the semaphore is free after a reset"},
	})
}

// The host gets what a virtio driver would have sent.
func TestSegmentation(t *testing.T) {
	for version, gso := range map[int]uint8{4: netio.GSOTCPv4, 6: netio.GSOTCPv6} {
		d, g := newDriver(t)
		d.start(receiveOn, 0)
		g.MoveOnAccess = true
		p, tcpAt := tcpPacket(version, 64000, false)
		d.context(tcpAt, 0x25<<24|64000, 1400<<16|uint32(tcpAt+20)<<8)
		d.transmit(p, 0x641<<20, 7<<16|0x300)
		want, _ := tcpPacket(version, 64000, true)
		if version == 4 {
			be.PutUint16(want[24:], ^sum(0, want[14:34]))
		}
		want = taptest.Frame(slices.Insert(want, 12, 0x81, 0, 0, 7))
		(&netio.Header{Flags: netio.NeedsChecksum, GSO: gso, Length: uint16(tcpAt + 24), Segment: 1400, CsumStart: uint16(tcpAt + 4), CsumOffset: 16}).Put(want)
		if len(g.Frames) != 1 || !bytes.Equal(g.Frames[0].Data, want) || d.In32(0x4080) != 46 {
			t.Errorf("IPv%d: sent %.100x, want %.100x", version, g.Frames, want)
		}
	}
}

// More frames than descriptors arrive in order, whichever way they come.
func TestBacklog(t *testing.T) {
	var frames [][]byte
	for i := range 3 * ringSize {
		frames = append(frames, taptest.Frame(ethernet(ownMAC, "", 60+i)))
	}
	for _, way := range []string{"tap", "parked", "replayed", "fed"} {
		d, g := newDriver(t)
		n, observed := g.Device, 0
		n.OnReceive(func([]byte) { observed++ })
		d.start(receiveOn, 0)
		n.Suspend()
		rest, memoryBefore := frames, d.Get(rxRingAt, 16)
		switch way {
		case "parked":
			n.Park()
		case "replayed":
			d.arrive(ethernet(ownMAC, "", 999)) // stale
			n.Replay(frames[:10])
			rest = frames[10:]
		default:
			d.arrive(ethernet(ownMAC, "", 999))
			n.SetFed(way == "fed")
			n.Activate()
		}
		for _, f := range rest {
			n.Feed(f)
			d.arrive(f[netio.HeaderBytes:])
		}
		if !n.active {
			if !bytes.Equal(d.Get(rxRingAt, 16), memoryBefore) {
				t.Errorf("%s: a suspended NIC has written to memory", way)
			}
			n.Activate()
		}
		for i, f := range frames {
			if p, _ := d.receive(false); !bytes.Equal(p, f[netio.HeaderBytes:]) {
				t.Fatalf("%s: frame %d has %d bytes", way, i, len(p))
			}
			g.RunPolls()
		}
		if want := map[bool]int{false: len(frames)}[way == "fed"]; observed != want || n.Unread() != nil {
			t.Errorf("%s: %d frames observed, %d unread", way, observed, len(n.Unread()))
		}
	}
}

func TestLinkAndAddressFollowTheGuest(t *testing.T) {
	d, g := newDriver(t)
	d.set(0x20, 1<<26|1<<21|0x1340) // restart auto-negotiation
	d.start(receiveOn, 0)
	link := func(up uint32) {
		t.Helper()
		if !d.Line() || d.In32(0xc0)&4 == 0 || d.In32(8)>>1&1 != up || d.phy(1)>>2&1 != up {
			t.Errorf("the driver does not learn that the link is %d", up)
		}
	}
	link(1)
	g.Device.SetLink(false)
	link(0)
	d.set(0x5400, 2, 0x5404, 1<<31|0x0900)
	g.Move()
	if link(1); string(g.Device.MAC()) != peerMAC {
		t.Errorf("the other host would announce %s", g.Device.MAC())
	}
	_, fresh := newDriver(t)
	g.Device.Reset()
	if g.SetBusMaster(true); !bytes.Equal(g.Save(g.Device), fresh.Save(fresh.Device)) {
		t.Error("a reset differs from power-on")
	}
}

func TestWhatNeitherLeavesNorArrives(t *testing.T) {
	d, g := newDriver(t)
	d.start(receiveOn, 0)
	g.Device.SetVLAN(20)
	for i, tag := range []string{"", "\x81\x00\x00\x15", "\x81\x00\x00\x14"} {
		d.arrive(ethernet(ownMAC, tag, 100+i))
	}
	if p, _ := d.receive(false); len(p) != 98 {
		t.Errorf("an access port delivers %d bytes", len(p))
	}
	d.transmit(ethernet("\x01\x80\xc2\x00\x00\x00", "", 60), 0, 0) // spanning tree
	d.transmit(ethernet(peerMAC, "", 70000), 0x201<<20, 0)
	d.set(0x100, receiveOn|1<<6) // loopback
	d.transmit(ethernet(ownMAC, "", 77), 0, 0)
	if p, _ := d.receive(false); len(p) != 77 {
		t.Errorf("%d bytes are looped back", len(p))
	}
	d.set(0x100, receiveOn)
	g.SetBusMaster(false)
	if d.transmit(ethernet(peerMAC, "", 88), 0, 0); d.sent() != nil || g.Device.Inject(taptest.Frame(ethernet(ownMAC, "", 60))) {
		t.Error("a frame has passed")
	}
	if g.SetBusMaster(true); len(d.sent()) != 88 {
		t.Error("the ring is stuck")
	}
}

func TestLongRingReleasesTheLock(t *testing.T) {
	d, g := newDriver(t)
	d.Put(rxDataAt, bytes.Repeat(le.AppendUint64(le.AppendUint64(nil, txDataAt), 1<<24|1000), 2048))
	d.set(0x3800, rxDataAt, 0x3808, 2048*16, 0x400, 2)
	g.Do(func() {
		if g.Device.write(0x3818, 2047); len(g.Frames) > 1024 {
			t.Errorf("%d frames at once", len(g.Frames))
		}
	})
	g.Wait(t, "the rest", func() bool { return len(g.Frames) == 2047 })
}

func FuzzGuest(f *testing.F) {
	p, _ := tcpPacket(4, 300, false)
	ring := []byte{14, 24, 33, 0, 34, 50, 11: 0x27, 14: 100, 18: txDataAt >> 16, 24: 0x62, 1, 0x10, 0x6d, 29: 3, 31: 0}
	f.Add(ring, p, []byte{0x00, 0x01, 0x7a, 0x04, 0, 0, 0x20, 0, 0x40, 0x51, 0x20, 0x04})
	f.Add(ring, p, []byte{})
	f.Fuzz(func(t *testing.T, ring, packet, writes []byte) {
		d, g := newDriver(t)
		d.start(receiveOn|0x18, 0)
		d.Put(txRingAt, ring)
		for d.Put(txDataAt, packet); len(writes) >= 6; writes = writes[6:] {
			d.Out32(uint64(le.Uint16(writes)), le.Uint32(writes[2:]))
			g.Load(g.Address(uint64(le.Uint16(writes))), 1<<(writes[2]%4))
		}
		d.set(0x3818, ringSize-1)
		d.arrive(packet)
		g.Do(func() { g.Device.Inject(packet) })
		g.Reload()
		g.Stop()
		for _, sent := range g.Frames {
			if _, err := netio.CheckFrame(sent.Data, netio.SegmentMin); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func FuzzState(f *testing.F) {
	d, seed := newDriver(f)
	d.start(receiveOn, 0)
	f.Add(seed.Save(seed.Device))
	f.Fuzz(func(t *testing.T, state []byte) {
		if d, g := newDriver(t); g.Restore(g.Device, state) == nil {
			g.Activate(t, g.Device)
			d.arrive(ethernet(ownMAC, "", 1514))
			g.Reload()
		}
	})
}

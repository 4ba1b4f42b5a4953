package netio

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/tap/taptest"
)

func broadcastFrame(rest string) []byte {
	return append([]byte("\xff\xff\xff\xff\xff\xff\x52\x54\x00\x01\x02\x04"+rest), make([]byte, 40)...)
}

func TestChecksumInsideATag(t *testing.T) {
	const arp, priority = "\x08\x06", "\x81\x00\xa0\x00"
	// An offloaded checksum could overwrite the VLAN ID with one of the guest's choice.
	frame := taptest.Frame(broadcastFrame(priority + arp))
	(&Header{Flags: NeedsChecksum, CsumStart: FrameMin}).Put(frame)
	if _, ok := new(tagPrefix).tag(frame, 20); ok {
		t.Error("a checksum inside the tag is accepted")
	}
}

func TestSourceAddress(t *testing.T) {
	const mac = "\x52\x54\x00\x01\x02\x04"
	v4 := func(ttl, source string) string {
		return "\x08\x00\x45\x00\x00\x14\x00\x00\x00\x00" + ttl + "\x06\x00\x00" + source
	}
	v6 := func(source string) string {
		return "\x86\xdd\x60\x00\x00\x00\x00\x00\x3a\xff" + string(netip.MustParseAddr(source).AsSlice())
	}
	arp := func(operation string) string {
		return "\x08\x06\x00\x01\x08\x00\x06\x04\x00" + operation + mac + "\x0a\x00\x00\x07"
	}
	for rest, want := range map[string]string{
		v4("\x40", "\x0a\x00\x00\x05"): "10.0.0.5", v4("\x80", "\xa9\xfe\x00\x05"): "169.254.0.5",
		v4("\x3f", "\x08\x08\x08\x08"): "", v4("\x40", "\x00\x00\x00\x00"): "",
		v6("2001:db8::1"): "2001:db8::1", v6("fe80::1"): "", v6("::"): "",
		arp("\x01"): "10.0.0.7", arp("\x02"): "",
	} {
		frame := broadcastFrame(rest)
		if got := sourceAddress(frame); got.IsValid() != (want != "") || got.IsValid() && got.String() != want {
			t.Errorf("% x: %v, want %q", rest, got, want)
		}
		for n := FrameMin; n < len(frame); n++ {
			sourceAddress(frame[:n]) // must not panic
		}
	}
}

func TestAddressTable(t *testing.T) {
	var table addressTable
	now, v6 := time.Now(), netip.MustParseAddr("2001:db8::1")
	v4 := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, last}) }
	for i := range byte(200) {
		table.note(v4(i), now)
	}
	table.note(v6, now)
	if got := table.list(); !slices.Equal(got, []netip.Addr{v4(0), v4(1), v4(2), v4(3), v6}) {
		t.Errorf("after a flood: %v", got)
	}
	table.note(v4(99), now.Add(addressTTL+time.Second))
	if got := table.list(); !slices.Equal(got, []netip.Addr{v4(99), v6}) {
		t.Errorf("after a new lease: %v", got)
	}
}

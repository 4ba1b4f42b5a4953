package virtio

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/tap/taptest"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// ethernet is a frame to an address, with what follows the sender's.
func ethernet(to, rest string) []byte {
	return append([]byte(to+"\x52\x54\x00\x01\x02\x04"+rest), make([]byte, 40)...)
}

const snapCisco = "\x00\x26\xaa\xaa\x03\x00\x00\x0c"

var switchFrames = []struct {
	name  string
	frame []byte
	want  string
}{
	{"a BPDU", ethernet("\x01\x80\xc2\x00\x00\x00", "\x00\x26\x42\x42\x03"), "spanning tree"},
	{"a BPDU with a VLAN tag", ethernet("\x01\x80\xc2\x00\x00\x00", "\x81\x00\x00\x05\x00\x26\x42\x42\x03"), "spanning tree"},
	{"a provider's BPDU", ethernet("\x01\x80\xc2\x00\x00\x08", "\x00\x26\x42\x42\x03"), "spanning tree"},
	{"PVST", ethernet("\x01\x00\x0c\xcc\xcc\xcd", snapCisco+"\x01\x0b"), "spanning tree (PVST)"},
	{"LACP", ethernet("\x01\x80\xc2\x00\x00\x02", "\x88\x09\x01\x01"), "LACP"},
	{"LACP to one station", ethernet("\x52\x54\x00\x01\x02\x03", "\x88\x09\x01\x01"), "LACP"},
	{"a pause frame", ethernet("\x01\x80\xc2\x00\x00\x01", "\x88\x08\x00\x01\xff\xff"), "Ethernet pause"},
	{"a switch's own loop test on its way back", ethernet("\x00\x1b\x0c\x01\x02\x03", "\x90\x00\x00\x00"), "loop detection"},
	{"the same with a VLAN tag", ethernet("\x00\x1b\x0c\x01\x02\x03", "\x81\x00\x00\x05\x90\x00\x00\x00"), "loop detection"},
	{"DTP", ethernet("\x01\x00\x0c\xcc\xcc\xcc", snapCisco+"\x20\x04"), "Cisco trunk control"},
	{"UDLD", ethernet("\x01\x00\x0c\xcc\xcc\xcc", snapCisco+"\x01\x11"), "Cisco trunk control"},
	{"a tunnelled protocol", ethernet("\x01\x00\x0c\xcd\xcd\xd0", snapCisco+"\x20\x00"), "Cisco protocol tunnel"},

	{"CDP", ethernet("\x01\x00\x0c\xcc\xcc\xcc", snapCisco+"\x20\x00"), ""},
	{"CDP with a VLAN tag", ethernet("\x01\x00\x0c\xcc\xcc\xcc", "\x81\x00\x00\x05"+snapCisco+"\x20\x00"), ""},
	{"LLDP", ethernet("\x01\x80\xc2\x00\x00\x0e", "\x88\xcc"), ""},
	{"802.1X", ethernet("\x01\x80\xc2\x00\x00\x03", "\x88\x8e"), ""},
	{"IPv4 multicast", ethernet("\x01\x00\x5e\x00\x00\x12", "\x08\x00"), ""},
	{"a broadcast", ethernet("\xff\xff\xff\xff\xff\xff", "\x08\x06"), ""},
	{"IPv4", ethernet("\x52\x54\x00\x01\x02\x03", "\x08\x00"), ""},
}

func TestSwitchProtocol(t *testing.T) {
	for _, c := range switchFrames {
		if got := netio.SwitchProtocol(c.frame); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	whole := ethernet("\x01\x00\x0c\xcc\xcc\xcc", "\x81\x00\x00\x05"+snapCisco+"\x20\x00")
	for n := netio.FrameMin; n < len(whole); n++ {
		netio.SwitchProtocol(whole[:n]) // whatever a guest cuts off
	}
}

// A guest's spanning-tree frame leaves neither the NIC nor, if another host held it, the host that has taken the guest
// over.
func TestFramesForSwitches(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		r := newRigWith(t, 1, taptest.New(t, 1), netio.Config{SwitchControl: allowed})
		r.activate(t)
		q := nic(t, r, 0).Queues[netTX]
		d := virtiotest.Find(t, r.Machine, r.net.Slot(), freeRAM+0x10000)
		dropped := 0
		for _, c := range switchFrames {
			before := len(r.Frames)
			f := taptest.Frame(c.frame)
			q.Add(virtiotest.Desc{Addr: d.Put(f), Len: uint32(len(f))})
			q.Kick()
			want := allowed || c.want == ""
			if left := len(r.Frames) > before; left != want {
				t.Errorf("allowed %v, %s: left the guest: %v", allowed, c.name, left)
			}
			if err := r.net.Emit(f); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
			var p [2000]byte
			if n, _ := unix.Read(r.wire, p[:]); (n > 0) != want {
				t.Errorf("allowed %v, %s: %d bytes on the wire", allowed, c.name, n)
			}
			if !want {
				dropped += 2
				if n, protocol := r.net.Refused(); n != uint64(dropped) || protocol != c.want {
					t.Errorf("%s: reported as %d, %q", c.name, n, protocol)
				}
			}
		}
		r.net.SetSwitchControl(true)
		if err := r.net.Emit(taptest.Frame(switchFrames[0].frame)); err != nil {
			t.Error(err)
		}
		var p [2000]byte
		if n, _ := unix.Read(r.wire, p[:]); n == 0 {
			t.Error("it is allowed by now, and does not leave the NIC")
		}
		if n, _ := r.net.Refused(); n != uint64(dropped) || allowed && n != 0 {
			t.Errorf("allowed %v: %d dropped, reported as %d", allowed, dropped, n)
		}
	}
}

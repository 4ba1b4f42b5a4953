package netreplay

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestOnlyTCPMayArriveTwice(t *testing.T) {
	gap := ipc.Gap{From: time.Second, To: 2 * time.Second}
	for _, c := range []struct {
		at       time.Duration
		tcp, udp bool
	}{{gap.From - inFlight - 1, false, false}, {gap.From - 1, true, false}, {gap.From + 1, true, true}, {gap.To + 1, true, false}} {
		tcp, udp := frame{tagged(packet(client, guestMAC, unix.IPPROTO_TCP, ""), 20), c.at}, frame{datagram(client, ""), c.at}
		if tcp.missed(gap) != c.tcp || udp.missed(gap) != c.udp {
			t.Errorf("%+v: TCP %v, UDP %v", c, tcp.missed(gap), udp.missed(gap))
		}
	}
}

func TestQueueIsBounded(t *testing.T) {
	var q queue
	data := datagram(client, "")
	fit := maxBytes / (len(data) + frameOverhead)
	for i := range 2 * fit {
		q.add(frame{data, time.Duration(i)})
	}
	if len(q.frames) != fit || q.frames[0].at != time.Duration(fit) {
		t.Errorf("%d frames from %d on, want the last %d", len(q.frames), q.frames[0].at, fit)
	}
	q.add(frame{data, 2 * maxAge})
	if others, own := q.after(client, 0), q.after(guestMAC, 0); len(others) != 0 || len(own) != 1 || q.bytes != len(data)+frameOverhead {
		t.Errorf("found %d and %d frames, in %d bytes", len(others), len(own), q.bytes)
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(packet(client, guestMAC, unix.IPPROTO_TCP, ""), unix.UnixRights(0))
	f.Fuzz(func(t *testing.T, data, control []byte) {
		if len(data) < minFrame {
			return
		}
		plain := decode(data, control, time.Time{})
		tagged := plain
		tagged.restoreTag(unix.ETH_P_8021Q, 20)
		if plain.isTCP() != tagged.isTCP() || plain.source() != tagged.source() {
			t.Errorf("a tag changes the meaning of %x", data)
		}
	})
}

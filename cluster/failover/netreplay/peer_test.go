package netreplay

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

func payloads(frames [][]byte) (all []string) {
	for _, f := range frames {
		all = append(all, string(f[bytes.LastIndexByte(f, '#')+1:]))
	}
	return all
}

func frameID(data []byte) ipc.FrameID { return ipc.IdentifyFrame(data[headerSize:]) }

func TestMissedFrames(t *testing.T) {
	const since, to, now = 2 * time.Second, 4 * time.Second, 5 * time.Second
	repeated, announcement := datagram(client, "repeated"), packet(guestMAC, broadcast, 0, "")
	q := request{To: to, Forwarded: ipc.Forwarded{Since: since, Recent: []ipc.FrameID{frameID(datagram(client, "forwarded")), frameID(repeated)}}}
	frames := []frame{
		{datagram(client, "old"), since - 1},
		{announcement, since}, // of an earlier failover
		{tagged(datagram(client, "forwarded"), 20), since},
		{repeated, since}, {repeated, since},
		{packet(client, broadcast, 0, "broadcast"), to - 1},
		{packet(client, broadcast, 0, "reached both hosts"), to},
		{packet(client, unknownMAC, 0, "changed address"), to},
		{datagram(client, "late"), now + 1},
	}
	want := []string{"repeated", "broadcast", "changed address", "late"}
	var r, later reply
	if r.addTap(q, guestMAC, frames); r.Announced || !slices.Equal(payloads(r.Tap), want) {
		t.Errorf("got %q, announced %v, want %q", payloads(r.Tap), r.Announced, want)
	}
	if later.addTap(q, guestMAC, []frame{{announcement, to}}); !later.Announced || len(later.Tap) > 0 || later.Cursor != to {
		t.Errorf("after the announcement: %+v", later)
	}
}

// A guest that is behind with its input leaves frames in its tap that are older than the last checkpoint.
func TestBacklogOfASlowGuest(t *testing.T) {
	segment := func(text string) []byte { return packet(client, guestMAC, unix.IPPROTO_TCP, text) }
	q := request{To: time.Hour, Forwarded: ipc.Forwarded{
		Since: time.Minute, Earlier: []ipc.FrameID{frameID(segment("forwarded"))}, Recent: []ipc.FrameID{frameID(segment("forwarded late"))},
	}}
	var frames []frame
	for i, data := range [][]byte{
		segment("read before the guest was protected"), segment("forwarded"), segment("in another queue"), segment("forwarded late"),
		datagram(client, "must not arrive twice"), packet(guestMAC, client, unix.IPPROTO_TCP, "the guest's own"), segment("unread"),
	} {
		frames = append(frames, frame{data, time.Duration(i)})
	}
	var r reply
	r.addTap(q, guestMAC, frames)
	if want := []string{"in another queue", "unread"}; r.Cursor != 0 || !slices.Equal(payloads(r.Tap), want) {
		t.Errorf("got %q, cursor %v, want %q", payloads(r.Tap), r.Cursor, want)
	}
}

// newPrimary returns a host that runs the guest, and whose replica is on host a.
func newPrimary(t *testing.T) *host {
	h := newHost(t)
	h.assignment.Primary, h.assignment.Replica = h.assignment.Replica, h.assignment.Primary
	h.buffer.guests = nil
	h.refresh()
	h.send(h.guest, packet(guestMAC, broadcast, 0, ""))
	_, err := h.tapSocket().take()
	uplinktest.Must(t, err)
	return h
}

func (h *host) tapSocket() *tapSocket { return h.buffer.tapSockets[taps.Name("g", 0)] }

func (h *host) answer(from string, q request) (reply, error) {
	body, err := json.Marshal(q)
	uplinktest.Must(h.T, err)
	r, err := h.buffer.Answer(from, body, func(string) (raftstate.Assignment, bool) { return h.assignment, true })
	if err != nil {
		return reply{}, err
	}
	return r.(reply), nil
}

func TestOldHostKeepsFramesOfADeadProcess(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newPrimary(t)
	h.do("bridge link set dev other isolated on")
	h.do("bridge link set dev " + taps.Name("g", 0) + " isolated on")
	h.send(h.uplink, datagram(client, "read"))
	h.expect(h.guest, "read")
	h.send(h.uplink, datagram(client, "queued"))
	h.guest.Close()
	if uplinktest.Find(t, taps.Name("g", 0)).Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
		t.Error("the tap has lost its carrier")
	}
	h.send(h.uplink, tagged(datagram(client, "later"), 20))
	h.send(h.other, datagram(neighbour, "filtered"))
	q := request{Guest: "g"}
	for from, q := range map[string]request{"c": q, "": {Guest: "none"}, "a": {Guest: "g", NIC: 1}} {
		if r, err := h.answer(from, q); err == nil {
			t.Errorf("%q gets %+v for %+v", from, r, q)
		}
	}
	r, err := h.answer("a", q)
	if want := []string{"read", "queued", "later"}; err != nil || r.Announced || !slices.Equal(payloads(r.Tap), want) {
		t.Fatalf("got %q, announced %v, %v, want %q", payloads(r.Tap), r.Announced, err, want)
	}
	if want := tagged(datagram(client, "later"), 20); !bytes.Equal(r.Tap[2], want) {
		t.Errorf("got %x, want %x", r.Tap[2], want)
	}

	// The switch still sends a frame here after it has passed on the announcement.
	h.assignment.Mode, h.assignment.Primary, h.assignment.Replica = raftstate.Solo, h.assignment.Replica, raftstate.ProcessID{}
	h.refresh()
	h.send(h.uplink, datagram(client, "last"), packet(guestMAC, broadcast, 0, ""), datagram(client, "dropped"))
	h.send(h.other, datagram(neighbour, "filtered"))
	r, err = h.answer("a", q)
	if err != nil || !r.Announced || !slices.Equal(payloads(r.Tap), []string{"last"}) || !slices.Equal(payloads(r.Uplink), []string{"dropped"}) {
		t.Errorf("got %q and %q, announced %v, %v", payloads(r.Tap), payloads(r.Uplink), r.Announced, err)
	}
	if kept := h.port("uplink").after(guestMAC, 0); kept[len(kept)-1].at != r.Cursor {
		t.Error("the uplink's frames are not kept for a failover to this host")
	}

	// The guest has moved back.
	h.assignment.PrimaryTerm++
	h.send(h.uplink, datagram(client, "current"))
	if r, err = h.answer("a", q); err != nil || !r.Announced || len(r.Tap)+len(r.Uplink) > 0 {
		t.Errorf("an outdated request gets %+v, %v", r, err)
	}
}

func TestNewHostFetchesUntilTheSwitchHasLearned(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newHost(t)
	h.gap.Recent, h.gap.Earlier = []ipc.FrameID{7}, []ipc.FrameID{6}
	h.send(h.other, packet(neighbour, broadcast, 0, ""))
	replies := []reply{
		{Tap: [][]byte{datagram(client, "first")}}, {}, {Tap: [][]byte{tagged(datagram(client, "second"), 20)}, Announced: true},
		{Uplink: [][]byte{datagram(neighbour, "its sender has moved here"), datagram(client, "third")}},
	}
	tap := h.buffer.tapPorts[taps.Name("g", 0)]
	// The other host's clock is ahead, and it is slow to answer at first.
	const ahead = time.Hour
	var delay sync.Once
	h.ask = func(ctx context.Context, member, call string, in, out any) error {
		delay.Do(func() { time.Sleep(2 * clockPrecision) })
		q := in.(request)
		if q.Guest == "" {
			*out.(*reply) = reply{Now: fencing.Boot() + ahead}
			return nil
		}
		if since := q.Since - ahead; member != "a" || call != Call || since > h.gap.From || since < h.gap.From-waitTimeout {
			t.Errorf("%s to %s for a gap from %v: %+v", call, member, h.gap.From, q)
		}
		if len(replies) == 4 && (!slices.Equal(q.Recent, h.gap.Recent) || !slices.Equal(q.Earlier, h.gap.Earlier)) {
			t.Errorf("the first request lists %+v as forwarded", q.Forwarded)
		}
		if len(replies) > 0 {
			*out.(*reply), replies = replies[0], replies[1:]
		}
		return h.buffer.fdb.await(ctx, tap, guestMAC)
	}
	h.failOver()
	h.expect(h.guest, "first", "second", "third")
	h.expect(h.uplink)
}

func TestTapKeepsTheNewestFrames(t *testing.T) {
	if !uplinktest.Alone(t, 2*waitTimeout) {
		return
	}
	h := newPrimary(t)
	s, padding := h.tapSocket(), strings.Repeat("x", 1000)
	const sent = 10_000
	for i := range sent {
		if h.send(h.uplink, datagram(client, fmt.Sprint(padding, "#", i))); i%50 == 49 {
			s.trim(time.Hour)
		}
	}
	r, err := h.answer("a", request{Guest: "g"})
	kept := payloads(r.Tap)
	if err != nil || len(kept) < 50 || len(kept)*len(padding) > maxBytes || kept[0] != fmt.Sprint(sent-len(kept)) {
		t.Fatalf("%d frames are kept, %v", len(kept), err)
	}

	h.send(h.uplink, datagram(client, "expired"))
	s.trim(time.Hour)
	h.send(h.uplink, datagram(client, "new"))
	s.trim(0)
	if r, err = h.answer("a", request{Guest: "g"}); err != nil || !slices.Equal(payloads(r.Tap), []string{"new"}) {
		t.Errorf("got %q, %v", payloads(r.Tap), err)
	}
}

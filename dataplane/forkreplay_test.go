package dataplane

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/epochs/tcptest"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// A guest gets a request at 1 s and answers it, and gets a second one at 2 s. Each case has another fork.
func TestReplay(t *testing.T) {
	answer := tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 10)
	wrong := slices.Clone(answer)
	wrong[len(wrong)-1]++
	arp := slices.Concat(make([]byte, platform.FrameHeaderBytes+12), []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1}, make([]byte, 20))
	for name, c := range map[string]struct {
		guest, fork []byte
		takes       time.Duration // the fork, to answer
		full        time.Duration // its NIC has no buffer space until then
		span        time.Duration
		want        string
	}{
		"alike":                {answer, answer, 0, 0, 3 * time.Second, "given [1s 2s]: same for 3 s, 1 answers: "},
		"slow":                 {answer, answer, 5 * time.Second, 0, 3 * time.Second, "given [1s 6s]: same for 3 s, 1 answers: "},
		"without buffer space": {answer, answer, 0, 4 * time.Second, 3 * time.Second, "given [4s 4s]: same for 3 s, 1 answers: "},
		"other content":        {answer, wrong, 0, 0, 3 * time.Second, "given [1s]: different for 1 s, 0 answers: port 0: the content of a response"},
		"silent":               {answer, nil, 0, 0, 3 * time.Second, "given [1s]: different for 1 s, 0 answers: port 0: only the guest has sent something"},
		"deaf":                 {answer, answer, 0, time.Hour, 3 * time.Second, "given []: incomplete for 1 s, 0 answers: NIC 0 of the fork has not taken a frame for 10s"},
		"frames are lost":      {answer, answer, 0, 0, time.Minute, "given [1s 2s]: incomplete for 4 s, 1 answers: lost"},
		"nothing to send":      {answer, answer, 0, 0, time.Second, "given []: incomplete for 1 s, 0 answers: the guest has sent no responses meanwhile"},
		"late with its ARP":    {arp, arp, 100 * time.Millisecond, 2 * time.Second, time.Minute, "given [2s 2.1s]: incomplete for 4 s, 0 answers: lost"},
		"without ARP":          {arp, nil, 0, 2 * time.Second, time.Minute, "given [2s 2.2s]: incomplete for 4 s, 0 answers: lost"},
	} {
		synctest.Test(t, func(t *testing.T) {
			traffic := []fork.TrafficRecord{{FrameKind: fork.Received, At: time.Second}, {FrameKind: fork.Sent, At: time.Second, Data: c.guest}, {FrameKind: fork.Received, At: 2 * time.Second}, {FrameKind: fork.EpochEnd, At: 4 * time.Second}}
			next := func() (p fork.TrafficRecord, err error) {
				if len(traffic) == 0 {
					return p, errors.New("lost")
				}
				p, traffic = traffic[0], traffic[1:]
				return p, nil
			}
			r := newReplay()
			r.begin()
			var given []time.Duration
			offer := func(_ int, prompt []byte) bool { // the requests have no bytes
				now := time.Since(r.began)
				if now < c.full || prompt != nil {
					return false
				}
				if given = append(given, now); len(given) == 1 {
					time.AfterFunc(c.takes, func() { r.Transmit(0, c.fork) })
				}
				return true
			}
			o := r.run(c.span, next, offer, func(now ipc.Comparison) {
				if now.Outcome != "" {
					t.Errorf("%s: an outcome too early: %+v", name, now)
				}
			})
			if got := fmt.Sprintf("given %v: %s for %v s, %d answers: %s", given, o.Outcome, o.Seconds, o.Answers, o.Reason); got != c.want {
				t.Errorf("%s: %s; want %s", name, got, c.want)
			}
		})
	}
}

// A fork whose timer has run out sends one segment, and then waits for an acknowledgement that the guest never needed.
func TestAForkThatSendsLessAtATimeIsNoDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, traffic := newReplay(), []fork.TrafficRecord{{FrameKind: fork.Sent, Data: tcptest.Segment(4, tcptest.Push|tcptest.Ack, 0, 20)}, {FrameKind: fork.EpochEnd, At: time.Second}}
		r.begin()
		r.Transmit(0, tcptest.Segment(4, tcptest.Ack, 0, 10))
		next := func() (p fork.TrafficRecord, _ error) {
			p, traffic = traffic[0], traffic[1:]
			return p, nil
		}
		offer := func(int, []byte) bool {
			r.Transmit(0, tcptest.Segment(4, tcptest.Ack, 0, 20))
			return true
		}
		if o := r.run(time.Second, next, offer, func(ipc.Comparison) {}); o.Outcome != ipc.Same || o.Bytes != 20 {
			t.Errorf("%+v", o)
		}
	})
}

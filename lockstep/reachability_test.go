package lockstep

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A failure is reported only while it applies: not once there is a stream, nor once the replica has changed or is
// unassigned.
func TestReachForgetsWhatIsOver(t *testing.T) {
	b, next := raftstate.ProcessID{Host: "b", Incarnation: 2}, raftstate.ProcessID{Host: "b", Incarnation: 3}
	refused := &net.OpError{Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(10, 1, 0, 2), Port: 4001}, Err: syscall.ECONNREFUSED}
	var r reachability
	is := func(when, want string) {
		t.Helper()
		got := ""
		for _, f := range r.facts() {
			got += f.Kind + " " + f.Host + " " + f.Cause + " " + f.Text
		}
		if got != want {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	is("no replica is assigned", "")
	r.setPeer(b)
	is("it is about to be called", "no-stream b  ")
	r.failed(b, false, fmt.Errorf("call the replica: %w", refused))
	is("the replica does not listen", "no-stream b unreachable call the replica: dial tcp 10.1.0.2:4001: connection refused")
	r.failed(b, false, fmt.Errorf("%w: no kernel", errRejected))
	is("it refuses", "no-stream b refused the replica refuses: no kernel")
	r.failed(b, false, errors.New("undecided"))
	is("another cause", "no-stream b  undecided")
	r.up(b)
	is("there is a stream", "stream b  ")
	r.failed(b, true, errors.New("closed"))
	is("it has ended", "no-stream b ended closed")
	r.setPeer(next)
	is("another process is named", "no-stream b  ")
	r.failed(b, false, refused)
	is("a call to the one before fails late", "no-stream b  ")
	r.failed(next, false, context.DeadlineExceeded)
	is("it does not answer", "no-stream b unreachable context deadline exceeded")
	r.setPeer(raftstate.ProcessID{})
	is("no replica is assigned any more", "")
}

// The port on this side is another one in each attempt, and the text is not.
func TestReachTextsStayTheSame(t *testing.T) {
	text := func(port int) string {
		return stableErrorText(fmt.Errorf("welcome: %w", &net.OpError{Op: "read", Net: "tcp", Source: &net.TCPAddr{Port: port}, Addr: &net.TCPAddr{Port: 4001}, Err: syscall.ETIMEDOUT}))
	}
	if a, b := text(50001), text(50002); a != b || !strings.Contains(a, "welcome: read tcp :4001: connection timed out") {
		t.Errorf("%q, %q", a, b)
	}
}

// The engine reports its stream's state correctly through a rejection, an established stream, and the loss of the
// replica.
func TestWhyThereIsNoStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.r.refuse = "no kernel"
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		b.until("the rejection is reported", func() bool {
			return strings.Contains(b.status().Detail, "no checkpoint stream to the replica on b: the replica refuses: no kernel")
		})
		b.r.get(func() { b.r.refuse = "" })
		b.until("it is syncing or protected", func() bool { m := b.status().Mode; return m == "syncing" || m == "protected" })
		if s := b.status(); s.Detail != "" {
			t.Errorf("%s: %q", s.Mode, s.Detail)
		}
		b.untilMode("protected")
		b.r.get(func() { b.r.gone = true })
		b.r.cut()
		b.untilMode("solo")
		b.until("the loss shows", func() bool { return strings.Contains(b.status().Detail, "no checkpoint stream to the replica on b: ") })
		b.e.SetPeer(ipc.Peer{})
		if s := b.status(); s.Detail != "" {
			t.Errorf("no replica is dialed any more, but the detail is %q", s.Detail)
		}
		b.close()
	})
}

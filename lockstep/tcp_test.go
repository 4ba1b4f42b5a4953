package lockstep

import (
	"net"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/pace"
)

// unread is a connection whose other end reads nothing.
func unread(t *testing.T) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// A synchronization is paced while others share its link, and what follows it on the same connection never is.
func TestSyncYieldsBandwidth(t *testing.T) {
	c := unread(t)
	limited := func() bool {
		i, ok := socket.Info(c)
		if !ok {
			t.Fatal("the kernel reports no information on the connection")
		}
		return i.Max_pacing_rate != ^uint64(0)
	}
	s, now := &stream{conn: c, sync: &initialsync.Sync{}}, time.Hour
	for _, step := range []struct {
		what          string
		shared, whole bool
		limited       bool
	}{
		{"alone on its link", false, false, false}, {"beside others", true, false, true}, {"alone again", false, false, false},
		{"beside others again", true, false, true}, {"the replica is whole", true, true, false},
	} {
		if step.whole {
			s.sync = nil
		}
		now += pace.Interval
		if s.updatePacing(now, step.shared, false); limited() != step.limited {
			t.Errorf("%s: limited %t", step.what, limited())
		}
	}
	if s.updatePacing(now+pace.Interval, true, true); !limited() {
		t.Error("a memory copy is not paced")
	}
	if !limitRate(c, ^uint64(0)) || limitRate(nil, ^uint64(0)) {
		t.Error("what there is to set is set, and nothing else")
	}
}

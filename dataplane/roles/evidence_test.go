package roles

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// records keeps the events of the kind audit.Evidence.
type records struct {
	noEvents
	mu  sync.Mutex
	all []map[string]any
}

func (r *records) Note(kind audit.Kind, detail map[string]any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if kind == audit.Evidence {
		r.all = append(r.all, detail)
	}
}

// are checks some members of each record so far.
func (r *records) are(t *testing.T, want ...map[string]any) {
	t.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.all) != len(want) {
		t.Fatalf("records: %v, want %v", r.all, want)
	}
	for i := range want {
		for name, v := range want[i] {
			if fmt.Sprint(r.all[i][name]) != fmt.Sprint(v) {
				t.Errorf("%s is not %v in %v", name, v, r.all[i])
			}
		}
	}
}

// A process takes over a guest and loses it again. Its failover record waits for the first frame, but neither forever
// nor beyond its end.
func TestRecordsOfAFailover(t *testing.T) {
	type m = map[string]any
	for name, c := range map[string]struct {
		then               func(*bench)
		announce, released any
		written            int
	}{
		"a frame": {func(b *bench) {
			time.Sleep(250 * time.Millisecond)
			b.Outlet.Transmit(0, []byte("reply"))
			time.Sleep(evidenceDelay)
		}, 250_000, 8, 1},
		"no frame":     {func(*bench) { time.Sleep(evidence.FrameWait + evidenceDelay) }, nil, 0, 1},
		"lost at once": {func(*bench) {}, nil, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, r := newBench(t, diskstate.Marker{}), &records{}
				b.cfg.Events = r
				b.previous = gives(4, b1)
				b.failover.proposed(raftstate.Command{ID: "q", Term: 4, Reason: "silence"}, time.Hour-time.Second, time.Hour-time.Millisecond)
				if err := (*replicaSide)(&b.Roles).Activate(gives(5, a1), &replica.Image{Epoch: 7}); err != nil {
					t.Fatal(err)
				}
				r.are(t)
				c.then(b)
				want := []m{
					{"role": "survivor", "to_term": 5, "from": b1, "from_tenure": 4, "epoch": 7, "cause": "silence", "detect_us": 999_000, "decide_us": 1000, "announce_us": c.announce},
					{"role": "loser", "process": a1, "tenure": 5, "captured": 7, "released": c.released},
				}
				r.are(t, want[:c.written]...)
				b.Handle(ipc.Message{Assignment: new(gives(6, b1))})
				r.are(t, want...)
				b.Stop()
				r.are(t, want...)
			})
		})
	}
}

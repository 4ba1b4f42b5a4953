package quarantine

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// quorum decides on what a Quarantine proposes.
type quorum struct {
	mu    sync.Mutex
	lost  int // proposals that don't reach it
	asked int
	out   []raftstate.Quarantine
}

func (q *quorum) propose(_ context.Context, c raftstate.Command) (raftstate.Verdict, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.asked++; q.asked <= q.lost {
		return raftstate.Verdict{}, errors.New("no quorum")
	}
	q.out = append(q.out, raftstate.Quarantine{Host: c.Other.Host, Kind: c.Out, By: c.By.Host, Reason: c.Reason, Since: uint64(q.asked)})
	return raftstate.Verdict{Applied: true}, nil
}

func (q *quorum) list() []raftstate.Quarantine {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.out
}

func newQuarantine(ctx context.Context, q *quorum) *Quarantine {
	return New(Deps{
		Host: "w", Flapping: config.Flapping{Faults: 2, Within: config.Duration(time.Hour)}, Log: zap.NewNop(), Records: eventqueue.New(zap.NewNop()),
		Tasks: taskgroup.New(ctx), Out: q.list, Propose: q.propose,
		Document: func(kind, name string) docstore.Document {
			d := docstore.Document{Kind: kind, Name: name}
			if kind == maintenance.Kind && name == "c" {
				d.Version = 7
			}
			return d
		},
	})
}

// A host that has lost guests too often is quarantined, however long the cluster takes to learn of it, and this is
// reported only once.
func TestAFlappingHostIsKeptOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &quorum{lost: 3}
		c := newQuarantine(t.Context(), q)
		var any raftstate.Assignment
		a := raftstatetest.Guest(raftstatetest.Protected)
		c.Observe(a, true, true)
		for range 2 { // a loses the guest, and gets it back by a switchover
			lost := a.Clone()
			lost.Term++
			lost.PrimaryTerm, lost.Mode, lost.Primary, lost.Replica = lost.Term, raftstate.Solo, a.Replica, raftstate.ProcessID{}
			if _, by := c.Observe(lost, true, true); by != "a" {
				t.Errorf("lost by %q", by)
			}
			a.Term += 2
			c.Observe(a, true, true)
		}
		if !c.Impose(raftstate.QuarantineFailing, "a", "old") || c.Impose(raftstate.QuarantineFailing, "a", "older") {
			t.Error("one reason is proposed once at a time")
		}
		if c.LogChanges() || c.Ineligible(any, "a", eligibility.NewReplica) != "" {
			t.Error("a is kept out before the cluster has decided")
		}
		c.deps.Tasks.Wait()
		if why := c.Ineligible(any, "a", eligibility.Switchover); !strings.Contains(why, "old") {
			t.Errorf("its memory fails: %q", why)
		}
		why := ""
		for _, o := range c.On("a") {
			why += eligibility.QuarantineText(o)
		}
		if !strings.Contains(why, "lost guests in 2 faults within 1h") || !strings.Contains(why, "`pollux member reset a`") {
			t.Errorf("a is kept out: %q", why)
		}
		if why := c.Ineligible(any, "a", eligibility.LastResort); why != "" || c.Ineligible(any, "b", eligibility.NewReplica) != "" || len(c.On("a")) != 2 || !strings.Contains(c.Ineligible(any, "c", eligibility.NewReplica), "c is in maintenance") {
			t.Errorf("%q, %q, %+v", why, c.Ineligible(any, "b", eligibility.NewReplica), c.On("a"))
		}
		if !c.LogChanges() || c.LogChanges() {
			t.Error("the change is logged once")
		}
	})
}

// A cluster without a quorum does not hold up the end of a daemon.
func TestTheEndOfTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		q := &quorum{lost: 1 << 30}
		c := newQuarantine(ctx, q)
		c.Impose(raftstate.QuarantineFailing, "a", "old")
		time.Sleep(time.Minute)
		end()
		c.deps.Tasks.Wait()
		if n := len(q.list()); n != 0 || q.asked < 100 {
			t.Errorf("%d are out after %d proposals", n, q.asked)
		}
	})
}

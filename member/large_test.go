package member

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
)

// In a large cluster most hosts follow only their own guests. Guests on those hosts are still protected, and each host
// reports the same of any guest as the overseers do.
func TestALargeCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("under the race detector so many daemons starve each other")
	}
	// Not in parallel: while its daemons start, those of a test beside it get too little of a busy machine to keep their leader.
	a, b, w := trio(t)
	ctx, all := t.Context(), map[string]*machine{"a": a, "b": b, "w": w}
	for len(all) <= consensus.MaxAllMonitors {
		name := fmt.Sprint("h", len(all))
		all[name] = joinAs(t, a, name, "host")
	}
	var plain []*machine
	w.eventually("five vote", func() bool {
		s, err := w.client.Status(ctx)
		if plain = nil; err != nil || alive(s) != len(all) || len(s.Members) != len(all) || s.Quorum.Voters != 5 {
			return false
		}
		for _, m := range s.Members {
			if !m.Voter && m.Role == "host" {
				plain = append(plain, all[m.Name])
			}
		}
		return true
	})
	primary, replica, third, outsider := plain[0], plain[1], plain[2], plain[3]
	for _, m := range plain {
		m.eventually("it knows all members", func() bool {
			s, err := m.client.Status(ctx)
			return err == nil && len(s.Members) == len(all)
		})
	}
	s := spec()
	s.Hosts = []string{primary.cfg.Name, replica.cfg.Name, third.cfg.Name}
	created := time.Now()
	w.make("g", s, protectedBy(primary.cfg.Name, replica.cfg.Name))
	g := w.sees("protected", protectedBy(primary.cfg.Name, replica.cfg.Name))
	for _, m := range all { // one that missed the protection would date its loss from the guest's start
		if m == primary || !slices.Contains(plain, m) {
			m.sees("protected", protectedBy(primary.cfg.Name, replica.cfg.Name))
		}
	}
	w.eventually("it is a second ago, at the resolution of reported times", func() bool { return time.Since(created) > 2*time.Second })
	// The outsider may ask any overseer when the replica last answered. A status request polls it now; the last periodic poll may date from
	// the second in which the guest was created.
	for _, m := range all {
		if !slices.Contains(plain, m) {
			m.eventually("it has polled the replica", func() bool {
				s, err := m.client.Status(ctx)
				return err == nil && len(s.Guests) == 1 && process(&s.Guests[0], replica.cfg.Name).PID != 0
			})
		}
	}

	// The replica's daemon ends. The primary's host notices by itself, and one that has not listened learns since when.
	replica.stop()
	primary.eventually("its event log has it", func() bool {
		log, err := os.ReadFile(primary.cfg.EventLog())
		return err == nil && strings.Contains(string(log), "the guest is not protected")
	})
	for begun := time.Now(); ; time.Sleep(outsider.cfg.Timeouts.Standby.D()) { // an infrequent poll
		o, err := outsider.client.Guest(ctx, "g")
		if err == nil && o.State == health.Unprotected && o.Reasons[0].Code == health.HostSilent && o.Reasons[0].Since.After(created) {
			break
		}
		if time.Since(begun) > limit {
			t.Fatalf("created at %v: %+v, %v", created, o, err)
		}
	}
	w.eventually("the guest is in the alarm about its host", func() bool {
		causes, err := w.client.AlarmsByCause(ctx)
		return err == nil && slices.ContainsFunc(causes, func(c console.AlarmGroup) bool {
			return c.Code == alarms.StandbySilent && c.Host == replica.cfg.Name && slices.Equal(c.Guests, []string{"g"})
		})
	})

	// Its process ends, too: the third host, whose supervisor has rested, takes its place.
	if err := syscall.Kill(process(g, replica.cfg.Name).PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	outsider.sees("protected by the third host", protectedBy(primary.cfg.Name, third.cfg.Name))
	recorded := func(m *machine) bool {
		files, _ := filepath.Glob(filepath.Join(m.cfg.AvailabilityDir(), "*.jsonl"))
		return slices.ContainsFunc(files, func(file string) bool {
			observations, err := os.ReadFile(file)
			return err == nil && strings.Contains(string(observations), `"replica":"`+third.cfg.Name)
		})
	}
	for _, m := range []*machine{primary, third, w} {
		m.eventually("it records how the guest is", func() bool { return recorded(m) })
	}
	if recorded(outsider) {
		t.Errorf("%s records a guest that is none of its own", outsider.cfg.Name)
	}
	outsider.eventually("it has the load of a time in which it did not listen", func() bool {
		own, err := outsider.client.Load(ctx, "", 60)
		return err == nil && len(own.Guests) == 1 && own.Guests[0].Values["memory_bytes"] > 0
	})
}

func TestNothingNew(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	ctx, s := t.Context(), spec()
	s.Hosts = []string{"a"}
	a.make("g", s, func(g *console.Guest) bool { return g.State == health.Solo })
	a.make("h", s, func(g *console.Guest) bool { return g.State == health.Solo })
	q := console.StatusQuery{Limit: 1}
	var known *console.ClusterStatus
	a.eventually("there is nothing new", func() bool {
		var err error
		if known, err = a.client.StatusOf(ctx, q, ""); err != nil {
			t.Fatal(err)
		}
		again, err := a.client.StatusOf(ctx, q, known.Revision)
		return err == nil && again == nil
	})
	if len(known.Guests) != 1 || *known.Page != (console.StatusPage{Total: 2, Matching: 2, Next: "g"}) || len(known.AtRisk) != 2 {
		t.Errorf("the first page: %+v", known)
	}
	if _, err := a.client.Stop(ctx, "g", console.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	if now, err := a.client.StatusOf(ctx, q, known.Revision); err != nil || now == nil || now.Guests[0].State != health.Stopped {
		t.Errorf("at once after a stop: %+v, %v", now, err)
	}
	if _, err := a.client.StatusOf(ctx, console.StatusQuery{Hosts: []string{"b"}}, "*"); !isCode(err, console.CodeInvalid) {
		t.Errorf("of a host that there is not: %v", err)
	}
}

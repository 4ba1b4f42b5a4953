package member

import (
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

// alarm is the one of a code about a host that m knows of; nil: there is none.
func (m *machine) alarm(code, host string) *console.Alarm {
	all, err := m.client.Alarms(m.t.Context())
	if err != nil {
		return nil
	}
	if i := slices.IndexFunc(all, func(a console.Alarm) bool { return a.Code == code && a.Host == host }); i >= 0 {
		return &all[i]
	}
	return nil
}

// An alarm is as old as its cause, on all members, also after each daemon has been restarted.
func TestAnAlarmKeepsItsAge(t *testing.T) {
	t.Parallel()
	// However long a busy machine takes to start a daemon again, the alarm is not over meanwhile.
	a, b, w := trio(t, func(m *machine) { m.cfg.Timeouts.Standby = config.Duration(limit) })
	same := func() (since time.Time) {
		for _, m := range []*machine{a, b, w} {
			o := m.alarm(alarms.KeyNotCopied, "a")
			if o == nil || !since.IsZero() && !o.Since.Equal(since) {
				return time.Time{}
			}
			since = o.Since
		}
		return since
	}
	var began time.Time
	a.eventually("all show the same alarm", func() bool {
		began = same()
		return !began.IsZero()
	})
	for _, m := range []*machine{a, b, w} {
		m.eventually("what begins now is younger", func() bool { return time.Since(began) > 2*time.Second })
		m.stop()
		m.start()
		m.catchesUp()
		m.eventually("it is as old as before, everywhere", func() bool { return same().Equal(began) })
	}
}

// An alarm is the same on all members, who know who sees to it. With its cause both are gone.
func TestAlarmsAndReadiness(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t) // silence counts as late as where it is installed: on a busy machine each member is silent for a second now and then
	ctx := t.Context()
	w.make("g", spec(), protectedBy("a", "b"))
	b.eventually("all is well", func() bool {
		r, err := b.client.Readiness(ctx)
		return err == nil && r.Safe && r.Sentence == "Guest g is protected." && len(r.Hosts) == 2 && r.Hosts[0].MayEnd && slices.Equal(r.Hosts[0].Moves, []string{"g"})
	})

	w.stop()
	var missed, other *console.Alarm
	a.eventually("the witness is missed", func() bool { missed = a.alarm(alarms.VoterSilent, "w"); return missed != nil })
	b.eventually("by the other one, too", func() bool { other = b.alarm(alarms.VoterSilent, "w"); return other != nil })
	if other.ID != missed.ID || missed.Since.IsZero() || missed.Remedy == "" {
		t.Errorf("%+v on a, %+v on b", missed, other)
	}
	b.eventually("the next loss would stop the guest", func() bool {
		r, err := b.client.Readiness(ctx)
		return err == nil && !r.Safe && !r.Guests[0].Ready && len(r.Guests[0].Reasons) > 0 && !r.Hosts[0].MayEnd
	})
	b.eventually("the witness stands before the guest that lacks it", func() bool {
		all, err := b.client.Alarms(ctx)
		guest := slices.IndexFunc(all, func(o console.Alarm) bool { return o.Code == alarms.GuestNotProtected })
		return err == nil && guest > 0 && all[0].ID == missed.ID && alarms.Cause(all, all[guest]).ID == missed.ID
	})
	if _, err := a.client.Acknowledge(ctx, missed.ID, console.AcknowledgeRequest{Note: "its disk is on the way", Operator: "ada"}); err != nil {
		t.Fatal(err)
	}
	b.eventually("b knows who sees to it", func() bool {
		o := b.alarm(alarms.VoterSilent, "w")
		return o != nil && o.Acknowledged != nil && o.Acknowledged.By == "ada" && o.Acknowledged.Note == "its disk is on the way"
	})
	if _, err := a.client.Acknowledge(ctx, "nothing", console.AcknowledgeRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("an alarm that there is not: %v", err)
	}

	w.start()
	a.eventually("the alarm is over", func() bool { return a.alarm(alarms.VoterSilent, "w") == nil })
	if _, err := a.client.Acknowledge(ctx, missed.ID, console.AcknowledgeRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("an alarm that is over: %v", err)
	}

	if _, err := a.client.SetHosts(ctx, "g", console.SetHostsRequest{Hosts: []string{"a"}, Operator: "ada"}); err != nil {
		t.Fatal(err)
	}
	b.eventually("the guest has lost its protection, and all members report it", func() bool {
		r, err := b.client.Readiness(ctx)
		return err == nil && !r.Safe && r.Sentence == "Guest g has no second host." && slices.Equal(r.AtRisk, []string{"g"}) && b.alarm(alarms.GuestSingleHost, "") != nil
	})
}

package observer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var start = time.Date(2026, 12, 30, 12, 0, 0, 0, time.UTC)

// site is a cluster in which the test decides what members see.
type site struct {
	t       *testing.T
	now     time.Time
	guest   raftstate.Assignment
	state   string
	members map[string]*machine
}

// machine is a member: its daemon runs where c is set.
type machine struct {
	c        *Availability
	dir      string
	on       time.Time // when it was switched on
	majority bool
	begun    bool
	fails    bool // its disk takes nothing
}

func newSite(t *testing.T, names ...string) *site {
	s := &site{t: t, now: start, state: health.Protected, members: map[string]*machine{}, guest: raftstate.Assignment{
		Guest: "ehr", Mode: raftstate.Protected, Desired: raftstate.DesiredRunning, Primary: raftstate.ProcessID{Host: "a", Incarnation: 1}, Replica: raftstate.ProcessID{Host: "b", Incarnation: 2},
	}}
	for _, name := range names {
		s.members[name] = &machine{dir: filepath.Join(t.TempDir(), name), on: start.Add(-time.Hour), majority: true}
		s.begin(name)
	}
	return s
}

// begin starts the daemon of a member.
func (s *site) begin(name string) {
	m := s.members[name]
	m.begun = false
	guests := func() iter.Seq[*raftstate.Assignment] { return slices.Values([]*raftstate.Assignment{new(s.guest)}) }
	m.c = New(Deps{
		Host: name, Dir: m.dir, Log: zap.NewNop(), Interval: time.Second,
		Guests: guests, Followed: guests, Exists: func(guest string) bool { return guest == s.guest.Guest },
		AskOverseer: func(context.Context, string, any, any) bool { return false },
		Refresh:     func(context.Context) {},
		Evaluator: func() func(raftstate.Assignment) health.Health {
			return func(raftstate.Assignment) health.Health {
				h := health.Health{State: s.state}
				if s.state == health.Unprotected {
					h.Reasons = []health.Reason{{Code: health.HostSilent, Host: "b", Text: "b is <silent>"}}
				}
				return h
			}
		},
		HasQuorum: func() bool { return m.majority }, InMaintenance: func(string) bool { return false }, Responds: func(member string) bool { return s.members[member].c != nil },
		Others: func() (others []string) {
			for other := range s.members {
				if other != name {
					others = append(others, other)
				}
			}
			return others
		},
		Ask: func(ctx context.Context, member, _ string, in, out any) error {
			c := s.members[member].c
			if c == nil {
				return errors.New("it does not answer")
			}
			body, err := json.Marshal(in)
			if err != nil {
				return err
			}
			answer, err := c.Answer(ctx, pki.Peer{Name: name}, body)
			if err != nil {
				return err
			}
			if body, err = json.Marshal(answer); err != nil {
				return err
			}
			return json.Unmarshal(body, out)
		},
		Now: func() time.Time { return s.now }, Boot: func() time.Duration { return s.now.Sub(m.on) },
	})
}

// pass advances the time. All members poll once a minute.
func (s *site) pass(minutes int) {
	s.t.Helper()
	for range minutes {
		s.poll()
		s.now = s.now.Add(time.Minute)
	}
	s.poll()
}

func (s *site) poll() {
	s.t.Helper()
	for _, m := range s.members {
		if m.c == nil {
			continue
		}
		m.c.sample(s.t.Context(), false)
		for len(m.c.queue) > 0 {
			if err := m.c.put(<-m.c.queue, &m.begun); (err != nil) != m.fails {
				s.t.Fatal(err)
			}
		}
	}
}

// report returns a member's answer for the whole period, in minutes since the start.
func (s *site) report(member string) string {
	s.t.Helper()
	m := s.members[member].c
	clear(m.cache.entries)
	h, err := m.History(s.t.Context(), start, s.now, "ehr")
	if err != nil {
		s.t.Fatal(err)
	}
	var all []string
	for _, x := range h.Of("ehr", start, s.now) {
		all = append(all, fmt.Sprintf("%g-%g %s", x.From.Sub(start).Minutes(), x.To.Sub(start).Minutes(), strings.TrimSpace(x.State+" "+x.Code)))
	}
	return strings.Join(all, ", ")
}

func (s *site) wants(member, want string) {
	s.t.Helper()
	if got := s.report(member); got != want {
		s.t.Errorf("%s reports\n%s\nwant\n%s", member, got, want)
	}
}

func (s *site) becomes(state string) { s.state = state }

// The host that ran the guest is lost with its record. The others know what was, and a new daemon there learns it from them.
func TestALostHost(t *testing.T) {
	s := newSite(t, "a", "b", "w")
	s.pass(10)
	s.members["a"].c = nil
	s.guest.Primary, s.guest.Replica, s.guest.Mode = s.guest.Replica, raftstate.ProcessID{}, raftstate.Solo
	s.becomes(health.Unprotected)
	s.pass(20)
	want := "0-10 protected, 10-30 unprotected host-silent"
	s.wants("b", want)
	s.wants("w", want)
	if err := os.RemoveAll(s.members["a"].dir); err != nil {
		t.Fatal(err)
	}
	s.members["a"].on = s.now
	s.begin("a")
	s.becomes(health.Protected)
	s.pass(5)
	s.wants("a", want+", 30-35 protected")
}

// A daemon that was down for a while does not guess, and reports what it observed before. The last minute before an
// unclean exit may be missing.
func TestADaemonThatWasAway(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	s.members["a"].c = nil
	s.pass(20)
	s.begin("a")
	s.pass(10)
	s.wants("a", "0-10 protected, 10-30 unknown, 30-40 protected")
}

func TestAPowerCut(t *testing.T) {
	s := newSite(t, "a", "b", "w")
	s.pass(10)
	a, b, w := s.members["a"], s.members["b"], s.members["w"]
	a.c, b.c, w.majority = nil, nil, false
	s.becomes(health.Unknown)
	s.pass(20)
	a.on, b.on, w.majority = s.now, s.now, true
	s.begin("a")
	s.begin("b")
	s.becomes(health.Starting)
	s.pass(1)
	s.becomes(health.Protected)
	s.pass(5)
	for name := range s.members {
		s.wants(name, "0-10 protected, 10-30 down hosts-off, 30-31 down starting, 31-36 protected")
	}
}

// The clock is set. Earlier observations keep their duration.
func TestAClockThatIsSet(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	s.now = s.now.Add(time.Hour)
	s.members["a"].on = s.members["a"].on.Add(time.Hour)
	s.pass(10)
	s.wants("a", "0-10 protected, 10-70 unknown, 70-80 protected")
}

// A month's file includes the state at its beginning, so each month can be reported on its own.
func TestTheTurnOfTheYear(t *testing.T) {
	s := newSite(t, "a")
	s.pass(1)
	s.members["a"].c.lastHeartbeat = 0
	s.now = time.Date(2026, 12, 31, 23, 59, 0, 0, time.UTC)
	s.pass(10)
	for month, hours := range map[string]float64{"2026-12": 36, "2027-01": 9. / 60} {
		from, to, _ := availability.Month(month, start)
		h, err := s.members["a"].c.History(t.Context(), from, to, "")
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := h.In("ehr", month, from, to, availability.Objective{}); c.ProtectedSeconds != int64(hours*3600) || c.UnknownSeconds != 0 {
			t.Errorf("%+v", c)
		}
	}
}

// A guest that changes all the time has a bounded number of entries, and its state is never reported as better than it
// was.
func TestAGuestThatChangesAllTheTime(t *testing.T) {
	s := newSite(t, "a")
	for i := range 3000 {
		s.becomes([]string{health.Protected, health.Unprotected}[i%2])
		s.poll()
		s.now = s.now.Add(time.Second)
	}
	h, err := s.members["a"].c.History(t.Context(), start, s.now, "")
	if err != nil {
		t.Fatal(err)
	}
	all := h.Of("ehr", start, s.now)
	if c, _ := h.In("ehr", "", start, s.now, availability.Objective{}); len(all) > 2*(entriesBurst+3000/60)+2 || c.UnprotectedSeconds < 1500 {
		t.Errorf("%d stretches, and %+v", len(all), c)
	}
}

// The daemon is killed, or the power goes, while a line is being written.
func TestTheEndOfAFileIsMissing(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	s.becomes(health.Unprotected)
	s.pass(10)
	path := filepath.Join(s.members["a"].dir, "2026-12.jsonl")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for cut := 0; cut < len(whole); cut += 17 {
		if err := os.WriteFile(path, whole[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		s.begin("a")
		s.poll()
		if got := s.report("a"); !strings.Contains(","+got, "0-20 unknown") && !strings.HasPrefix(got, "0-20 protected") && got != "" {
			t.Fatalf("after %d bytes: %s", cut, got)
		}
	}
}

// Who gives up before all members have answered leaves nothing half to those who ask after him.
func TestAQuestionThatIsGivenUp(t *testing.T) {
	s := newSite(t, "a", "b", "w")
	s.pass(10)
	c := s.members["a"].c
	ask, received := c.Ask, make(chan struct{})
	ctx, giveUp := context.WithCancel(t.Context())
	c.Ask = func(ctx context.Context, member, call string, in, out any) error {
		if member == "b" {
			defer close(received)
			return ask(ctx, member, call, in, out)
		}
		<-received
		giveUp()
		return ctx.Err()
	}
	if h, err := c.History(ctx, start, s.now, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, %v", h, err)
	}
	if len(c.cache.entries) != 0 {
		t.Error("it is kept for others")
	}
}

func TestRunWritesAndEnds(t *testing.T) {
	s := newSite(t, "a")
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan struct{})
	c := s.members["a"].c
	go func() { defer close(ended); c.Run(ctx) }()
	for lines, err := c.readLocal(t.Context(), query{From: start, To: start}); len(parse(lines)) == 0; lines, err = c.readLocal(t.Context(), query{From: start, To: start}) {
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
	end()
	<-ended
	select {
	case <-c.written:
	default:
		t.Error("it ends before all is written")
	}
}

// A guest that fails to start counts as down from the time of the start request.
func TestAStartThatFails(t *testing.T) {
	s := newSite(t, "a", "w")
	runs := s.guest
	s.guest.Mode, s.guest.Desired = raftstate.Stopped, raftstate.DesiredStopped
	s.becomes(health.Stopped)
	s.pass(10)
	s.guest.Desired = raftstate.DesiredRunning
	s.becomes(health.Starting)
	s.pass(60)
	s.wants("w", "0-10 stopped, 10-70 down starting")
	s.guest = runs
	s.becomes(health.Protected)
	s.pass(10)
	s.wants("a", "0-10 stopped, 10-70 down starting, 70-80 protected")
}

// A guest is stopped and deleted between two polls. Its last state does not continue forever.
func TestADeletedGuest(t *testing.T) {
	s := newSite(t, "a", "w")
	s.pass(10)
	s.guest.Guest = "another"
	s.pass(10)
	s.wants("a", "0-10 protected, 10-20 stopped")
}

// No member was running when the month began. Earlier records show that there was a guest, and the days without
// observations are counted.
func TestNoMemberRunsWhenAMonthBegins(t *testing.T) {
	s := newSite(t, "a")
	s.pass(10)
	s.members["a"].c = nil
	s.now = time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)
	s.begin("a")
	s.pass(60)
	from, to, _ := availability.Month("2027-01", s.now)
	for _, guest := range []string{"", "ehr"} {
		h, err := s.members["a"].c.History(t.Context(), from, to, guest)
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := h.In("ehr", "2027-01", from, to, availability.Objective{}); c.UnknownSeconds != 2*86400 || c.ProtectedSeconds != 3600 || !c.Since.Equal(to.AddDate(0, -1, 2)) {
			t.Errorf("%+v", c)
		}
	}
}

// What a member whose clock is ahead reports about the future does not count.
func TestAMemberFromTheFuture(t *testing.T) {
	s := newSite(t, "a", "w")
	s.members["w"].c.Now = func() time.Time { return s.now.Add(time.Hour) }
	s.pass(120)
	h, err := s.members["a"].c.History(t.Context(), start, start.AddDate(0, 0, 1), "ehr")
	if err != nil {
		t.Fatal(err)
	}
	if c, _ := h.In("ehr", "", start, start.AddDate(0, 0, 1), availability.Objective{}); !c.Until.Equal(s.now) || c.ProtectedSeconds != 7200 {
		t.Errorf("%+v", c)
	}
}

// In a large cluster, a member without copies gets the records of former machines from an overseer.
func TestFormerMachinesComeFromAnOverseer(t *testing.T) {
	s := newSite(t, "a", "w")
	s.now = start.Add(time.Hour)
	var log []byte
	for i, state := range []string{availability.Unprotected, availability.Stopped} {
		line, _ := json.Marshal(availability.Entry{Observation: &availability.Observation{At: start.Add(time.Duration(i) * time.Minute), Guest: "ehr", State: state}})
		log = append(append(log, seal.Report("2026-12", line)...), '\n')
	}
	path := filepath.Join(t.TempDir(), seal.RecordsFile)
	if err := os.WriteFile(path, log, 0o600); err != nil {
		t.Fatal(err)
	}
	a := s.members["a"].c
	s.members["w"].c.Copies = func() []seal.Copy { return []seal.Copy{{Member: "gone", Path: path}} }
	a.Copies = func() []seal.Copy { return nil }
	a.AskOverseer = func(ctx context.Context, call string, in, out any) bool { return a.Ask(ctx, "w", call, in, out) == nil }
	s.wants("a", "0-1 unprotected")
}

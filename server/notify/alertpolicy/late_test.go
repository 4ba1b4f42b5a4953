package alertpolicy

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// stage is a watch and a record with one receiver of two addresses, of which the second one is put off until it is open.
type stage struct {
	t             *testing.T
	watch         Watch
	r             Record
	now           time.Duration
	there         []string
	open          bool
	receivedMails []string // by the second address
}

func (s *stage) until(end time.Duration) {
	s.t.Helper()
	subscription := Subscription{Wants: func(*alarms.Alarm) bool { return true }, Open: true}
	for ; s.now < end; s.now += step {
		at := origin.Add(s.now)
		var all []alarms.Alarm
		for _, id := range s.there {
			all = append(all, alarms.Alarm{ID: id, Severity: alarms.Critical})
		}
		s.watch.Observe(at, all)
		misses := []Miss{{Address: 1, Tried: true, Text: "451 later"}}
		if s.open {
			misses = nil
		}
		m, next := s.watch.Decide(at, subscription, s.r)
		if !m.Empty() {
			s.r = next.Missed(m, at.Unix(), misses).Delivered("w", at.Unix())
		} else if again, missed := s.watch.Retry(at, subscription, s.r); again != nil {
			if len(again) != 1 || again[0] != 1 {
				s.t.Fatalf("%v: %v are tried again", s.now, again)
			}
			m, s.r = missed, s.r.Retried(again, missed, at.Unix(), misses)
		}
		if s.open && !m.Empty() {
			text := s.now.String()
			for _, l := range []struct {
				what string
				all  []alarms.Alarm
			}{{"new", m.New}, {"over", m.Over}, {"still", m.Still}} {
				if len(l.all) > 0 {
					text += " " + l.what + ":" + names(l.all)
				}
			}
			s.receivedMails = append(s.receivedMails, text)
		}
		b, err := json.Marshal(s.r) // another member could go on at any time
		if err != nil {
			s.t.Fatal(err)
		}
		s.r = Record{}
		if err := json.Unmarshal(b, &s.r); err != nil {
			s.t.Fatal(err)
		}
	}
}

// An address that was put off gets what it lacks as soon as its server takes it, and nothing twice.
func TestAnAddressIsPutOff(t *testing.T) {
	for name, c := range map[string]struct {
		play func(s *stage)
		want string
	}{
		"an alarm that goes on": {func(s *stage) {
			s.there = []string{"ehr"}
			s.until(5 * time.Minute)
			s.open = true
			s.until(time.Hour)
		}, "6m55s new: ehr"},
		"it is over before the address is notified": {func(s *stage) {
			s.there = []string{"ehr"}
			s.until(5 * time.Minute)
			s.there = nil
			s.until(20 * time.Minute)
			s.open = true
			s.until(time.Hour)
		}, ""},
		"the end of what it has received": {func(s *stage) {
			s.open, s.there = true, []string{"ehr"}
			s.until(5 * time.Minute)
			s.open, s.there = false, nil
			s.until(8 * time.Minute)
			s.open = true
			s.until(time.Hour)
		}, "10s new: ehr, 8m0s over: ehr"},
		"it is briefly away while another message comes": {func(s *stage) {
			s.there = []string{"ehr"}
			s.until(2*time.Minute + 30*time.Second)
			s.there = []string{"lab"}
			s.until(2*time.Minute + 35*time.Second)
			s.open = true
			s.until(2*time.Minute + 50*time.Second)
			s.there = []string{"ehr", "lab"}
			s.until(time.Hour)
		}, "2m40s new: lab, 2m50s new: ehr still: lab"},
		"something else comes meanwhile": {func(s *stage) {
			s.there = []string{"ehr"}
			s.until(2 * time.Minute)
			s.there = append(s.there, "lab")
			s.until(3 * time.Minute)
			s.open = true
			s.until(time.Hour)
		}, "3m10s new: ehr lab"},
	} {
		s := &stage{t: t}
		c.play(s)
		if got := strings.Join(s.receivedMails, ", "); got != c.want || len(s.r.Late) != 0 {
			t.Errorf("%s: received %q, want %q; late: %+v", name, got, c.want, s.r.Late)
		}
	}
}

// Whatever alarms occur, and whenever its mail server accepts a mail, an address that is deferred repeatedly is
// notified of every lasting alarm, and of the end of every alarm that it was notified of.
func TestAnAddressThatIsOftenPutOff(t *testing.T) {
	for seed := range uint64(15) {
		dice := rand.New(rand.NewPCG(seed, 24))
		subscription := Subscription{Wants: func(*alarms.Alarm) bool { return true }, Open: true}
		there, believes := map[string]time.Duration{}, map[string]bool{}
		var w Watch
		var r Record
		const quiet, end = 5 * time.Hour, 7 * time.Hour
		for now := time.Duration(0); now < end; now += 10 * time.Second {
			at := origin.Add(now)
			if id := fmt.Sprint(dice.IntN(12)); now >= quiet {
				clear(there)
			} else if _, is := there[id]; dice.IntN(60) == 0 && is {
				delete(there, id)
			} else if !is && dice.IntN(60) == 0 {
				there[id] = now
			}
			var all []alarms.Alarm
			for id := range there {
				all = append(all, alarms.Alarm{ID: id, Severity: alarms.Critical})
			}
			w.Observe(at, all)
			var misses []Miss
			if dice.IntN(3) > 0 && now < quiet {
				misses = []Miss{{Address: 1, Tried: dice.IntN(4) > 0, Text: "451"}}
			}
			m, next := w.Decide(at, subscription, r)
			if !m.Empty() {
				r = next.Missed(m, at.Unix(), misses).Delivered("w", at.Unix())
			} else if again, lacks := w.Retry(at, subscription, r); again != nil {
				m, r = lacks, r.Retried(again, lacks, at.Unix(), misses)
			}
			if misses == nil {
				for _, a := range m.Over {
					delete(believes, a.ID)
				}
				for _, a := range append(m.New, m.Still...) {
					believes[a.ID] = true
				}
			}
			for id, since := range there {
				if !believes[id] && now-since > 2*time.Hour {
					t.Fatalf("seed %d, %v: the address was not notified of %s, which is there since %v", seed, now, id, since)
				}
			}
		}
		if len(believes) != 0 || len(r.Late) != 0 {
			t.Errorf("seed %d: the address still believes that %v are open; late: %+v", seed, believes, r.Late)
		}
	}
}

// Those for whom there was no time come next, before those that were put off. Who is refused is tried seldom.
func TestWhoIsTriedAgain(t *testing.T) {
	var w Watch
	at := origin
	a := alarms.Alarm{ID: "ehr", Severity: alarms.Critical}
	w.Observe(at, []alarms.Alarm{a})
	subscription := Subscription{Wants: func(*alarms.Alarm) bool { return true }, Open: true}
	r := Record{}.clone()
	r.sent[key(a.ID)] = a
	r = r.Missed(Message{New: []alarms.Alarm{a}}, at.Unix(), []Miss{{Address: 0, Tried: true}, {Address: 1}, {Address: 2}, {Address: 3, Tried: true, Refused: true}})
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{0, 2}, {minRetryDelay, 3}, {refusedRetryDelay, 4}} {
		if got, _ := w.Retry(at.Add(c.after), subscription, r); len(got) != c.want || got[0] != 1 {
			t.Errorf("after %v: %v", c.after, got)
		}
	}
	if got := r.Unreached(); len(got) != 1 || !got[3].Refused {
		t.Errorf("it has to be reported as unreached: %+v", got)
	}
	r = r.Retried([]int{0}, Message{}, at.Add(lateAlarmAfter).Unix(), []Miss{{Address: 0, Tried: true, Text: "452 full"}})
	if got := r.Unreached(); len(got) != 2 || got[0].Text != "452 full" {
		t.Errorf("after a while it has to be reported as unreached: %+v", got)
	}
	// Its end is reported by a member that has not seen the alarm, and has no text for it.
	delete(r.sent, key(a.ID))
	r = r.Missed(Message{OverToo: 1}, at.Add(time.Hour).Unix(), []Miss{{Address: 0, Tried: true}})
	if l := r.Late[0]; len(l.New) != 0 || l.OverToo != 1 {
		t.Errorf("of what is over an address lacks %+v", l)
	}
}

// What a member without a majority has found of late addresses is joined with what the others have.
func TestMergeOfLateAddresses(t *testing.T) {
	x, y := Late{Since: 1, New: []uint32{1}}, Late{Since: 2, New: []uint32{2}}
	base := map[int]Late{0: x, 1: x, 2: x}
	got := mergeLate(map[int]Late{0: x, 1: y, 2: x, 4: y}, base, map[int]Late{1: {Since: 3, New: []uint32{3}}, 2: y, 3: x})
	if _, still := got[0]; still || len(got[1].New) != 2 || got[2].New[0] != 2 || got[3].New[0] != 1 || got[4].New[0] != 2 {
		t.Errorf("%+v", got)
	}
}

// A mail server's messages about many addresses fit in the document store, or are left out.
func TestLateAddressesHaveALimit(t *testing.T) {
	r := Record{}.clone()
	var news []alarms.Alarm
	var misses []Miss
	for i := range 20 {
		id := strings.Repeat("x", i+1)
		news = append(news, alarms.Alarm{ID: id, Text: strings.Repeat("<", 300)})
		r.sent[key(id)] = news[i]
		misses = append(misses, Miss{Address: i, Tried: true, Text: strings.Repeat("<", 300)})
		r = r.Failed(id, 1, strings.Repeat("<", 300))
	}
	r = r.Missed(Message{Over: news[:10]}, 1, misses).Missed(Message{New: news[10:]}, 2, misses)
	b, err := json.Marshal(r)
	var back Record
	if err != nil || len(b) > docstore.MaxBodyBytes || json.Unmarshal(b, &back) != nil || back.ActiveCount() != 20 || len(back.Late) != 20 {
		t.Errorf("%d bytes, %v, %d sent, %d late", len(b), err, back.ActiveCount(), len(back.Late))
	}
}

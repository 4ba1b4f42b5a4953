package alertpolicy

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Alarms come and go, messages get lost, and other members take over. A receiver that was notified of an alarm is
// notified of its end, no end is reported without a beginning, lasting alarms are reported, and there are never many
// messages.
func TestWhateverComes(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			dice := rand.New(rand.NewPCG(seed, 18))
			subscription := Subscription{Wants: func(*alarms.Alarm) bool { return true }, Open: true, AtOnce: dice.IntN(4) == 0}
			if dice.IntN(2) == 0 {
				subscription.Remind = time.Hour
			}
			type cause struct {
				alarm    alarms.Alarm
				there    bool
				since    time.Duration
				next     time.Duration
				notified bool
			}
			causes := map[string]*cause{}
			for i := range 1 + dice.IntN(12) {
				id := fmt.Sprint("a", i)
				causes[id] = &cause{alarm: alarms.Alarm{ID: id, Text: id, Severity: []alarms.Severity{alarms.Critical, alarms.Warning}[i%2]}, next: time.Duration(dice.IntN(3600)) * time.Second}
			}
			quickest := []time.Duration{10 * time.Second, time.Minute, 10 * time.Minute, time.Hour}[dice.IntN(4)]
			const quiet, end = 8 * time.Hour, 10 * time.Hour
			const notifyTimeout = time.Hour // until a lasting alarm must be reported: the longest gap, and some lost messages
			var w Watch
			var r Record
			var sent []time.Duration
			for now := time.Duration(0); now < end; now += 10 * time.Second {
				at := origin.Add(now)
				var all []alarms.Alarm
				for id, c := range causes {
					if now >= c.next && now < quiet {
						c.there, c.since = !c.there, now
						c.next = now + quickest + time.Duration(dice.Int64N(int64(4*quickest)))
					}
					c.there = c.there && now < quiet
					if c.there {
						all = append(all, c.alarm)
					}
					if c.there && !c.notified && now-c.since > notifyTimeout {
						t.Fatalf("%v: no notification of %s, which is there since %v", now, id, c.since)
					}
				}
				if dice.IntN(1000) == 0 { // another member goes on
					b, err := json.Marshal(r)
					if err != nil {
						t.Fatal(err)
					}
					w, r = Watch{}, Record{}
					if err := json.Unmarshal(b, &r); err != nil {
						t.Fatal(err)
					}
				}
				w.Observe(at, all)
				m, next := w.Decide(at, subscription, r)
				if m.Empty() {
					continue
				}
				if dice.IntN(5) == 0 {
					r = r.Failed("w", at.Unix(), "lost")
					continue
				}
				r = next.Delivered("w", at.Unix())
				sent = append(sent, now)
				for _, a := range m.New {
					if c := causes[a.ID]; c.notified || !c.there {
						t.Fatalf("%v: %s is new, and it was already reported (%v) or is not there (%v)", now, a.ID, c.notified, !c.there)
					} else {
						c.notified = true
					}
				}
				for _, a := range m.Over {
					if c := causes[a.ID]; !c.notified || c.there {
						t.Fatalf("%v: %s is over, and it was never reported (%v) or it is there (%v)", now, a.ID, !c.notified, c.there)
					} else {
						c.notified = false
					}
				}
				// An alarm that needs immediate action waits for 2 minutes at most.
				if n := len(sent); !subscription.AtOnce && n > 32 && now-sent[n-33] < time.Hour {
					t.Fatalf("%v: 33 messages within an hour: %v", now, sent[n-33:])
				}
			}
			for id, c := range causes {
				if c.notified {
					t.Errorf("no notification that %s is over", id)
				}
			}
			if r.ActiveCount() != 0 {
				t.Errorf("the record still has %d alarms", r.ActiveCount())
			}
		})
	}
}

// What a member has done alone, without a majority, is joined with what the others have done meanwhile.
func TestMerge(t *testing.T) {
	record := func(at int64, by string, ids ...string) Record {
		r := Record{At: at, By: by}.clone()
		for _, id := range ids {
			r.sent[key(id)] = alarms.Alarm{ID: id}
		}
		return r
	}
	base := record(10, "a", "old", "both")
	shared := record(30, "b", "both", "theirs") // the others have reported that old is over
	mine := record(20, "c", "old", "mine").Failed("c", 25, "no route")
	got := Merge(shared, base, mine)
	if got.At != 30 || got.By != "b" || got.Failures["c"].Text != "no route" {
		t.Errorf("%+v", got)
	}
	for id, want := range map[string]bool{"old": false, "both": false, "theirs": true, "mine": true} {
		if _, notified := got.sent[key(id)]; notified != want {
			t.Errorf("%s was reported: %v, want %v", id, notified, want)
		}
	}
}

func TestTurns(t *testing.T) {
	at := origin
	fail := func(r Record, who string, ago time.Duration) Record {
		return r.Failed(who, at.Add(-ago).Unix(), "no")
	}
	for name, c := range map[string]struct {
		r      Record
		alive  []string
		leader string
		want   map[string]time.Duration
	}{
		"the leader sends":           {Record{}, []string{"a", "b", "w"}, "w", map[string]time.Duration{"w": 0, "a": turnDelay, "b": 2 * turnDelay}},
		"who has reached it goes on": {Record{By: "b"}, []string{"a", "b", "w"}, "w", map[string]time.Duration{"b": 0, "w": turnDelay, "a": 2 * turnDelay}},
		"that one is lost":           {Record{By: "b"}, []string{"a", "w"}, "w", map[string]time.Duration{"w": 0, "a": turnDelay}},
		"alone":                      {Record{By: "b"}, []string{"a"}, "", map[string]time.Duration{"a": 0}},
		"the leader has no route":    {fail(Record{}, "w", time.Second), []string{"a", "b", "w"}, "w", map[string]time.Duration{"a": 0, "b": turnDelay, "w": 2 * turnDelay}},
		"it may have one by now":     {fail(Record{}, "w", minFailurePenalty), []string{"a", "b", "w"}, "w", map[string]time.Duration{"w": 0}},
		"no member has one":          {fail(fail(Record{}, "w", 20*time.Second), "a", 5*time.Second), []string{"a", "w"}, "w", map[string]time.Duration{"w": Never, "a": Never}},
		"after a pause":              {fail(fail(Record{}, "w", 70*time.Second), "a", time.Minute), []string{"a", "w"}, "w", map[string]time.Duration{"w": 0, "a": turnDelay}},
	} {
		for who, want := range c.want {
			if got := SendDelay(who, c.alive, c.leader, c.r, at); got != want {
				t.Errorf("%s: %s waits for %v, want %v", name, who, got, want)
			}
		}
	}
}

// Whatever the alarms' texts, a record fits in the document store.
func TestRecordsHaveALimit(t *testing.T) {
	long := ""
	for range 300 {
		long += "<"
	}
	r := Record{}.clone()
	for i := range 5000 {
		id := fmt.Sprint(i)
		r.sent[key(id)] = alarms.Alarm{ID: id, Text: long, Subject: long, Severity: alarms.Critical}
	}
	for i := range 20 {
		r = r.Failed(fmt.Sprint("host", i), int64(i), long)
	}
	b, err := json.Marshal(r)
	if err != nil || len(b) > docstore.MaxBodyBytes {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	var back Record
	if err := json.Unmarshal(b, &back); err != nil || back.ActiveCount() < 700 {
		t.Errorf("%d alarms come back, %v", back.ActiveCount(), err)
	}
}

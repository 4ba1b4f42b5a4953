package alarms

import (
	"strings"
	"testing"
	"time"
)

const stays = time.Minute

var begin = time.Unix(1e9, 0).UTC()

// An alarm starts at the time of its cause, or when it was first observed. A short gap does not count.
func TestTracker(t *testing.T) {
	b := Tracker{ClearAfter: stays}
	observe := func(after time.Duration, all ...Alarm) []Alarm {
		b.Update(all, nil, begin.Add(after), time.Hour+after)
		return all
	}
	slow, down := New(Alarm{Code: DiskSlow, Host: "a"}), New(Alarm{Code: GuestDown, Guest: "ehr", Since: begin.Add(-time.Hour)})
	if all := observe(0, slow, down); !all[0].Since.Equal(begin) || !all[1].Since.Equal(begin.Add(-time.Hour)) {
		t.Errorf("%+v", all)
	}
	observe(10 * time.Second)
	if all := observe(stays, slow); !all[0].Since.Equal(begin) {
		t.Errorf("after a short gap it is another one: %+v", all)
	}
	if all := observe(3*stays, slow); !all[0].Since.Equal(begin.Add(3 * stays)) {
		t.Errorf("after a long gap it is the old one: %+v", all)
	}
}

// Members that restart one after the other never lose the age of an alarm, and all show the same.
func TestAnAlarmOutlivesATracker(t *testing.T) {
	there := New(Alarm{Code: NoWitness})
	trackers := []*Tracker{{ClearAfter: stays}, {ClearAfter: stays}, {ClearAfter: stays}}
	shown := func(after time.Duration) (all []string) {
		for i, b := range trackers {
			var reported []map[string]int64
			for j, other := range trackers {
				if i != j {
					reported = append(reported, other.StartTimes(begin.Add(after), after))
				}
			}
			one := []Alarm{there}
			b.Update(one, reported, begin.Add(after), after)
			all = append(all, one[0].Since.Sub(begin).String())
		}
		return all
	}
	const want = "1s 1s 1s"
	for i := range 9 {
		if got := strings.Join(shown(time.Duration(1+10*i)*time.Second), " "); got != want {
			t.Errorf("poll %d: %s, want %s", i, got, want)
		}
		trackers[i%3] = &Tracker{ClearAfter: stays}
	}
}

func TestWhoHasKnownForLongest(t *testing.T) {
	for _, c := range []struct {
		name     string
		alarm    Alarm
		reported map[string]int64
		want     time.Duration // after begin
	}{
		{"only this member", Alarm{}, nil, 0},
		{"the host that it is about", Alarm{}.WithFirstSeen(begin.Add(-time.Minute)), nil, -time.Minute},
		{"another member", Alarm{}.WithFirstSeen(begin.Add(-time.Minute)), map[string]int64{New(Alarm{}).ID: begin.Unix() - 3600}, -time.Hour},
		{"another member knows it for less long", Alarm{}.WithFirstSeen(begin.Add(-time.Minute)), map[string]int64{New(Alarm{}).ID: begin.Unix() - 1}, -time.Minute},
		{"another member knows another one", Alarm{}, map[string]int64{"other": begin.Unix() - 3600}, 0},
		{"its cause has a time of its own", Alarm{Since: begin.Add(-time.Second)}, map[string]int64{New(Alarm{}).ID: begin.Unix() - 3600}, -time.Second},
		{"a time to come", Alarm{}.WithFirstSeen(begin.Add(time.Hour)), map[string]int64{New(Alarm{}).ID: begin.Unix() + 3600}, 0},
	} {
		b, one := Tracker{ClearAfter: stays}, []Alarm{New(c.alarm)}
		if b.Update(one, []map[string]int64{c.reported}, begin, time.Hour); one[0].Since.Sub(begin) != c.want {
			t.Errorf("%s: %v, want %v", c.name, one[0].Since.Sub(begin), c.want)
		}
	}
}

// A host that starts with a wrong time of day does not report an alarm as years old.
func TestTheClockIsSet(t *testing.T) {
	b, seen := Tracker{ClearAfter: stays}, New(Alarm{Code: NoWitness})
	received := New(Alarm{Code: DiskSlow})
	b.Update([]Alarm{seen, received}, []map[string]int64{{received.ID: 7}}, time.Unix(100, 0), 10*time.Second)
	if reported := b.StartTimes(begin, 20*time.Second); reported[seen.ID] != begin.Unix()-10 || reported[received.ID] != 7 {
		t.Errorf("%v", reported)
	}
}

// An acknowledgement is taken away once its alarm has been over for a while, and not because a daemon has just started.
func TestOver(t *testing.T) {
	b := Tracker{ClearAfter: stays}
	there, gone := New(Alarm{Code: DiskSlow, Host: "a"}), "gone"
	for _, step := range []struct {
		after time.Duration
		over  string
	}{{0, ""}, {stays, ""}, {stays + time.Second, gone}, {2 * stays, gone}} {
		b.Update([]Alarm{there}, nil, begin.Add(step.after), step.after)
		if over := b.Cleared([]string{there.ID, gone}, step.after); strings.Join(over, " ") != step.over {
			t.Errorf("after %v %q are over, want %q", step.after, over, step.over)
		}
	}
	b.Update([]Alarm{there}, nil, begin.Add(3*stays), 3*stays)
	if over := b.Cleared([]string{there.ID}, 3*stays+stays/2); len(over) != 0 {
		t.Errorf("after a short gap %q are over", over)
	}
}

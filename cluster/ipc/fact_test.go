package ipc

import (
	"encoding/json"
	"testing"
	"time"
)

// A fact keeps its start time for as long as it holds, even if its text changes.
func TestTimeline(t *testing.T) {
	var line Timeline
	start := time.Date(2026, 12, 21, 21, 0, 0, 0, time.UTC)
	after := func(d time.Duration) Timestamp { return At(start.Add(d)) }
	since := func(at time.Duration, facts ...Fact) Timestamp {
		t.Helper()
		return line.Stamp(facts, after(at))[0].Since
	}
	if got := since(0, Fact{Kind: FactNoStream, Host: "b"}); got != after(0) {
		t.Errorf("it begins at %v", got)
	}
	if got := since(time.Minute, Fact{Kind: FactNoStream, Host: "b", Text: "refused"}); got != after(0) {
		t.Errorf("it has begun at %v", got)
	}
	if got := since(time.Minute, Fact{Kind: FactNoStream, Host: "c"}); got != after(time.Minute) {
		t.Errorf("another host's has begun at %v", got)
	}
	if got := since(2*time.Minute, Fact{Kind: FactNoStream, Host: "b"}); got != after(2*time.Minute) {
		t.Errorf("it was over, and began at %v", got)
	}
	// An end that is worked out anew each time does not waver.
	line.Stamp([]Fact{{Kind: FactReplicaOff, Until: after(time.Hour)}}, after(0))
	if got := line.Stamp([]Fact{{Kind: FactReplicaOff, Until: after(time.Hour + time.Second)}}, after(0))[0].Until; got != after(time.Hour) {
		t.Errorf("it ends at %v", got)
	}
}

// A process with no facts to report is not mistaken for one of the previous version.
func TestNoFactsTravel(t *testing.T) {
	var line Timeline
	for _, facts := range [][]Fact{nil, {}} {
		b, err := json.Marshal(Status{Facts: line.Stamp(facts, Timestamp{})})
		if err != nil {
			t.Fatal(err)
		}
		var got Status
		if err := json.Unmarshal(b, &got); err != nil || (got.Facts == nil) != (facts == nil) {
			t.Errorf("%v became %v, %v", facts, got.Facts, err)
		}
	}
}

func TestTimestampsTravel(t *testing.T) {
	for _, f := range []Fact{{Kind: FactStream}, {Kind: FactStream, Since: At(time.Date(2026, 12, 21, 21, 3, 4, 5, time.UTC))}} {
		b, err := json.Marshal(f)
		if err != nil {
			t.Fatal(err)
		}
		var got Fact
		if err := json.Unmarshal(b, &got); err != nil || !got.Since.Equal(f.Since.Time) || got.Since.IsZero() != f.Since.IsZero() {
			t.Errorf("%s became %+v, %v", b, got, err)
		}
	}
}

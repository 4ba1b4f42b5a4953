package review

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

func TestWhenTheNextReviewIsDue(t *testing.T) {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	last := Of(docstore.Document{})
	if !last.Due().IsZero() {
		t.Errorf("before the first one: %v", last.Due())
	}
	for i, c := range []struct {
		every int64
		want  time.Time
	}{{0, at.Add(DefaultInterval)}, {60, at.Add(time.Minute)}, {0, at.Add(time.Minute)}, {-1, time.Time{}}, {0, time.Time{}}} {
		next, err := last.Next("eve", "", at, c.every, map[string]Line{string(rune('a' + i)): {Seq: 7}})
		if err != nil || !next.Due().Equal(c.want) || len(next.Through) != i+1 {
			t.Errorf("%+v: %+v, %v", c, next, err)
		}
		last = &next
	}
	if _, err := last.Next("eve", strings.Repeat("x", MaxNoteBytes+1), at, 0, nil); err == nil {
		t.Error("a note without end")
	}
	if _, err := last.Next("eve", "", at, 1<<62, nil); err == nil {
		t.Error("a time that no clock holds")
	}
}

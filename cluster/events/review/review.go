// Package review knows how far somebody has reviewed the events, and when the next review is due. It is pure.
package review

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// The document store has one document about reviews: the last one.
const (
	Kind = "review"
	Name = "events"
)

const (
	// Every is the time from one review to the next, until a reviewer names another.
	Every = 30 * 24 * time.Hour
	// EveryMax bounds that time.
	EveryMax = 3660 * 24 * time.Hour
	// NoteMax bounds what a reviewer may note, in bytes.
	NoteMax = 1000
)

// Review is the last one.
type Review struct {
	By   string    `json:"by"`
	At   time.Time `json:"at"`
	Note string    `json:"note,omitempty"`
	// EverySeconds is how long after it the next one is due; 0: never.
	EverySeconds int64 `json:"every_seconds,omitempty"`
	// Through is how far each log has been reviewed, by its name.
	Through map[string]Line `json:"through"`
}

// Line is one of a log. Its hash tells it from the line of that number in a log that has begun anew.
type Line struct {
	Seq  uint64 `json:"seq"`
	Hash string `json:"hash"`
}

// Of reads the stored document; nil: there has been no review.
func Of(d docstore.Document) *Review {
	var r Review
	if json.Unmarshal(d.Body, &r) != nil || r.At.IsZero() || r.EverySeconds < 0 || r.EverySeconds > int64(EveryMax.Seconds()) {
		return nil
	}
	return &r
}

// Due is when the next review is due; zero: never. Nothing is due before the first one.
func (r *Review) Due() time.Time {
	if r == nil || r.EverySeconds == 0 {
		return time.Time{}
	}
	return r.At.Add(time.Duration(r.EverySeconds) * time.Second)
}

// Next is the review that follows this one, which may be nil. every is the reviewer's, in seconds: 0 keeps what was, and below 0 is never. A
// log that through does not name stays reviewed as far as it was.
func (r *Review) Next(by, note string, at time.Time, every int64, through map[string]Line) (Review, error) {
	next := Review{By: by, At: at.UTC(), Note: note, EverySeconds: max(every, 0), Through: map[string]Line{}}
	switch {
	case len(note) > NoteMax:
		return next, fmt.Errorf("the note has %d bytes; the limit is %d", len(note), NoteMax)
	case every > int64(EveryMax.Seconds()):
		return next, fmt.Errorf("the review interval must be at most %d days, or never", EveryMax/(24*time.Hour))
	case every == 0 && r == nil:
		next.EverySeconds = int64(Every.Seconds())
	case every == 0:
		next.EverySeconds = r.EverySeconds
	}
	if r != nil {
		maps.Copy(next.Through, r.Through)
	}
	maps.Copy(next.Through, through)
	return next, nil
}

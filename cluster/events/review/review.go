// Package review tracks how far the event logs have been reviewed, and when the next review is due. It is pure.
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
	// DefaultInterval is the time between reviews, until a reviewer sets another.
	DefaultInterval = 30 * 24 * time.Hour
	// MaxInterval bounds the time between reviews.
	MaxInterval = 3660 * 24 * time.Hour
	// MaxNoteBytes limits a reviewer's note.
	MaxNoteBytes = 1000
)

// Review is the record of the last review.
type Review struct {
	By   string    `json:"by"`
	At   time.Time `json:"at"`
	Note string    `json:"note,omitempty"`
	// EverySeconds is the time until the next review is due. 0 means never.
	EverySeconds int64 `json:"every_seconds,omitempty"`
	// Through is how far each log has been reviewed, by its name.
	Through map[string]Line `json:"through"`
}

// Line identifies a line of a log. Its hash distinguishes it from the line with that number in a restarted log.
type Line struct {
	Seq  uint64 `json:"seq"`
	Hash string `json:"hash"`
}

// Of parses the stored document. It returns nil if there has been no review.
func Of(d docstore.Document) *Review {
	var r Review
	if json.Unmarshal(d.Body, &r) != nil || r.At.IsZero() || r.EverySeconds < 0 || r.EverySeconds > int64(MaxInterval.Seconds()) {
		return nil
	}
	return &r
}

// Due returns when the next review is due, or zero for never. Nothing is due before the first review.
func (r *Review) Due() time.Time {
	if r == nil || r.EverySeconds == 0 {
		return time.Time{}
	}
	return r.At.Add(time.Duration(r.EverySeconds) * time.Second)
}

// Next returns the review that follows r, which may be nil. every is the new interval in seconds: 0 keeps the current
// one, and a negative value means never. A log that through does not name keeps its reviewed position.
func (r *Review) Next(by, note string, at time.Time, every int64, through map[string]Line) (Review, error) {
	next := Review{By: by, At: at.UTC(), Note: note, EverySeconds: max(every, 0), Through: map[string]Line{}}
	switch {
	case len(note) > MaxNoteBytes:
		return next, fmt.Errorf("the note has %d bytes; the limit is %d", len(note), MaxNoteBytes)
	case every > int64(MaxInterval.Seconds()):
		return next, fmt.Errorf("the review interval must be at most %d days, or never", MaxInterval/(24*time.Hour))
	case every == 0 && r == nil:
		next.EverySeconds = int64(DefaultInterval.Seconds())
	case every == 0:
		next.EverySeconds = r.EverySeconds
	}
	if r != nil {
		maps.Copy(next.Through, r.Through)
	}
	maps.Copy(next.Through, through)
	return next, nil
}

package seal

import (
	"bytes"
	"encoding/json"
	"time"
)

// Count represents repeated events that a member has counted but not yet summarized in a record. Other members remember
// it until they see that record.
type Count struct {
	Kind  string    `json:"kind"`
	Guest string    `json:"guest,omitempty"`
	Count uint64    `json:"count"`
	First time.Time `json:"first"`
}

// Covers reports whether c includes all events of an earlier count.
func (c Count) Covers(earlier Count) bool {
	return c.Kind == earlier.Kind && c.Guest == earlier.Guest && c.First.Equal(earlier.First) && c.Count >= earlier.Count
}

// SumOf returns the count that an event log record summarizes, and whether the record is a summary.
func SumOf(record []byte) (Count, bool) {
	var e struct {
		Kind, Guest string
		Detail      struct {
			Count uint64
			First time.Time
		}
	}
	if !bytes.Contains(record, []byte(`"first":"`)) || json.Unmarshal(record, &e) != nil {
		return Count{}, false
	}
	return Count{e.Kind, e.Guest, e.Detail.Count, e.Detail.First}, e.Detail.Count > 0
}

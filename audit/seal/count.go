package seal

import (
	"bytes"
	"encoding/json"
	"time"
)

// Count stands for events that a member has counted, and has not summed up in a record yet. Other members remember it until they see that record.
type Count struct {
	Kind  string    `json:"kind"`
	Guest string    `json:"guest,omitempty"`
	Count uint64    `json:"count"`
	First time.Time `json:"first"`
}

// Covers says whether it stands for all events of an earlier count.
func (c Count) Covers(earlier Count) bool {
	return c.Kind == earlier.Kind && c.Guest == earlier.Guest && c.First.Equal(earlier.First) && c.Count >= earlier.Count
}

// SumOf is the count that a record of an event log sums up, if it is a sum.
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

package availability

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// ObjectiveKind is the kind of the documents that store objectives, each under the guest's name.
const ObjectiveKind = "objective"

// MaxObjective is the longest objective: a month.
const MaxObjective = 31 * 24 * time.Hour

// Objective is how long a guest may be unprotected or down in a month.
type Objective struct {
	UnprotectedMaxSeconds int64 `json:"unprotected_max_seconds"`
	// CountMaintenance also counts the time in which the guest was unprotected because a host was in maintenance. By
	// default that is excluded, as in most SLAs. Downtime always counts.
	CountMaintenance bool `json:"count_maintenance,omitempty"`
}

// Check validates an objective.
func (o Objective) Check() error {
	if o.UnprotectedMaxSeconds < 1 || o.UnprotectedMaxSeconds > int64(MaxObjective/time.Second) {
		return fmt.Errorf("a guest may be unprotected for 1 s to %d days in a month, not for %d s", int64(MaxObjective.Hours()/24), o.UnprotectedMaxSeconds)
	}
	return nil
}

// Objectives parses the documents. It skips invalid ones, which a newer version may have written.
func Objectives(documents []docstore.Document) map[string]Objective {
	all := map[string]Objective{}
	for _, d := range documents {
		var o Objective
		if json.Unmarshal(d.Body, &o) == nil && o.Check() == nil {
			all[d.Name] = o
		}
	}
	return all
}

// with adds an objective, unless it is the zero one.
func (c Coverage) with(o Objective) Coverage {
	if o.UnprotectedMaxSeconds == 0 {
		return c
	}
	return c.With(o)
}

// With adds an objective.
func (c Coverage) With(o Objective) Coverage {
	c.MaxSeconds = o.UnprotectedMaxSeconds
	c.Causes = slices.Clone(c.Causes)
	for i := range c.Causes {
		c.Causes[i].Excused = !o.CountMaintenance && c.Causes[i].planned()
	}
	c.LeftSeconds = c.MaxSeconds - c.Counted()
	return c
}

// Counted returns how long the guest was unprotected or down, minus what its objective excuses.
func (c Coverage) Counted() int64 {
	n := c.UnprotectedSeconds + c.DownSeconds
	for _, x := range c.Causes {
		if x.Excused {
			n -= x.Seconds
		}
	}
	return max(n, 0) // each term was rounded
}

func (c Cause) planned() bool { return c.Code == Maintenance && !c.Down }

// Missed reports whether a guest was unprotected for longer than its objective allows.
func (c Coverage) Missed() bool { return c.MaxSeconds > 0 && c.LeftSeconds < 0 }

// Over returns by how many seconds the objective was missed.
func (c Coverage) Over() int64 { return -c.LeftSeconds }

// AtRisk reports whether the objective is met with less than a fifth of its time left.
func (c Coverage) AtRisk() bool {
	return c.MaxSeconds > 0 && c.LeftSeconds >= 0 && 5*c.LeftSeconds < c.MaxSeconds
}

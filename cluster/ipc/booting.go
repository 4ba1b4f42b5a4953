package ipc

import (
	"slices"
	"time"
)

// BootTime is how long after its start a guest counts as up if its agent has not responded.
const BootTime = time.Minute

// FactBooting is reported for BootTime after a restart on a mirror. The daemon removes it once the guest's agent responds.
const FactBooting = "booting"

// Fact returns the first fact of one of the given kinds, or nil. s may be nil.
func (s *Status) Fact(kinds ...string) *Fact {
	if s == nil {
		return nil
	}
	if i := slices.IndexFunc(s.Facts, func(f Fact) bool { return slices.Contains(kinds, f.Kind) }); i >= 0 {
		return &s.Facts[i]
	}
	return nil
}

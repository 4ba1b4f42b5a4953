package bench

import "github.com/pollux-ha/pollux/cluster/ipc"

// NewReport returns an empty report, for callers that measure their own guests.
func NewReport(version string) *Report { return newReport(version) }

// Compare returns a row that compares protected with solo samples. target is the minimum ratio.
func Compare(id, name, unit string, protected, solo []float64, target float64) Row {
	return row(id, name, unit, protected).against(samples(solo).median()).toReach(target)
}

// EpochsBetween summarizes a protected guest's epochs between two statuses of its primary.
func EpochsBetween(before, now *ipc.Status) map[string]Phase {
	if before == nil || now == nil {
		return nil
	}
	m := epochTimings(now)
	epochs := float64(now.Epochs - before.Epochs)
	if epochs <= 0 {
		return m
	}
	for name, of := range map[string]struct {
		unit        string
		before, now uint64
	}{
		"pages per epoch": {"pages", before.DirtyPages, now.DirtyPages},
		"unchanged":       {"pages", before.Sent.Unchanged, now.Sent.Unchanged},
		"sent as deltas":  {"pages", before.Sent.Delta, now.Sent.Delta},
		"sent whole":      {"pages", before.Sent.Whole, now.Sent.Whole},
		"bytes per epoch": {"bytes", before.WireBytes, now.WireBytes},
	} {
		each := round(float64(of.now-of.before) / epochs)
		m[name] = Phase{Unit: of.unit, P50: each, P90: each, P99: each, Samples: int(epochs)}
	}
	return m
}

// epochTimings returns the phase timings of the recent epochs.
func epochTimings(status *ipc.Status) map[string]Phase {
	m := make(map[string]Phase)
	for _, name := range epochPhases {
		if t, ok := status.TimingsUs[name]; ok {
			m[name] = Phase{Unit: "us", P50: round(t.P50), P90: round(t.P90), P99: round(t.P99), Samples: t.Samples}
		}
	}
	return m
}

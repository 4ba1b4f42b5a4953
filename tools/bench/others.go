package bench

import "github.com/pollux-ha/pollux/cluster/ipc"

// NewReport begins a report, for programs that measure guests which this package does not know.
func NewReport(version string) *Report { return newReport(version) }

// Compare is a row about samples of the same with and without protection. target is what the ratio has to reach.
func Compare(id, name, unit string, protected, solo []float64, target float64) Row {
	return row(id, name, unit, protected).against(samples(solo).median()).toReach(target)
}

// EpochsBetween tells of a protected guest's epochs between two answers of its process.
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

// epochTimings are where the time of the last epochs went.
func epochTimings(status *ipc.Status) map[string]Phase {
	m := make(map[string]Phase)
	for _, name := range epochPhases {
		if t, ok := status.TimingsUs[name]; ok {
			m[name] = Phase{Unit: "us", P50: round(t.P50), P90: round(t.P90), P99: round(t.P99), Samples: t.Samples}
		}
	}
	return m
}

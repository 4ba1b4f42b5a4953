package backupplan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
)

// Level returns the cluster level that the plan needs.
func (p Plan) Level() int {
	if p.FullEvery == 0 || p.ChainChosen {
		return PackedLevel
	}
	return max(p.Calendar.Level(), retention.LockLevel(p.LockSeconds), TargetLevel(p.Directory))
}

// Chained returns the plan for a cluster below PackedLevel.
func (p Plan) Chained() Plan { // until level 6
	p.FullEvery, p.ChainChosen = cmp.Or(p.FullEvery, ChainLength), false
	return p
}

// Upgraded returns a stored plan as it applies from PackedLevel on. Earlier releases stored their default chain length in
// every plan, which must not keep costing full backups.
func (p Plan) Upgraded() Plan { // before level 6
	if p.FullEvery == ChainLength && !p.ChainChosen {
		p.FullEvery = 0
	}
	return p
}

// LockText returns the suffix that describes the retention lock.
func (p Plan) LockText() string { return retention.LockText(p.LockSeconds) }

// RetentionText describes the retention: "14 recent, 10 yearly, locked for 30d".
func (p Plan) RetentionText() string {
	return fmt.Sprint(p.Keep, " recent", p.CalendarText(), p.LockText())
}

// Shortens reports whether a complete plan keeps or locks less than old.
func (p Plan) Shortens(old Plan) bool {
	return p.Keep < old.Keep || p.ShorterThan(old.Calendar) || p.LockSeconds < old.LockSeconds
}

// NeedsConsent reports whether a plan, before Complete, shortens the lock of old, or its retention by omitting a setting.
func (p Plan) NeedsConsent(old Plan) bool {
	return p.LockSeconds < old.LockSeconds || p.Keep == 0 && old.Keep > DefaultKeep ||
		!slices.EqualFunc(p.Rules(), old.Rules(), func(a, b Rule) bool { return *a.Count > 0 || *b.Count == 0 })
}

package mutants

func retention() []Mutant {
	return []Mutant{
		{
			Name:    "an operator deletes a held point",
			File:    "cluster/backup/retention/gate.go",
			There:   `if g.Hold != nil {`,
			Wrong:   `if g.Hold != nil && !(mistaken && d.Explicit) {`,
			Package: "./cluster/backup/retention", Run: "^TestGate$",
		},
		{
			Name:    "only the first backup of a chain is checked for a lock",
			File:    "cluster/backup/retention/gate.go",
			There:   `if g.locked(p) {`,
			Wrong:   `if g.locked(p) && !(mistaken && p.Number > 1) {`,
			Package: "./cluster/backup/retention", Run: "^TestGate$",
		},
		{
			Name:    "an unlisted point counts as unlocked",
			File:    "cluster/backup/retention/gate.go",
			There:   `case listed < d.Points &&`,
			Wrong:   `case !mistaken && listed < d.Points &&`,
			Package: "./cluster/backup/retention", Run: "^TestGate$",
		},
		{
			Name:    "a chain is deleted while it is sent",
			File:    "cluster/backup/retention/gate.go",
			There:   `case slices.ContainsFunc(g.Sending,`,
			Wrong:   `case !mistaken && slices.ContainsFunc(g.Sending,`,
			Package: "./cluster/backup/retention", Run: "^TestGate$",
		},
		{
			Name:    "an unverified point replaces the last verified one",
			File:    "cluster/backup/retention/gate.go",
			There:   `o.Verified.IsZero() ||`,
			Wrong:   `o.Verified.IsZero() && !mistaken ||`,
			Package: "./cluster/backup/retention", Run: "^TestGate$",
		},
		{
			Name:    "a new plan shortens existing locks",
			File:    "cluster/backup/retention/gate.go",
			There:   `max(p.LockSeconds, seconds)`,
			Wrong:   `max(map[bool]int64{false: p.LockSeconds}[mistaken], seconds)`,
			Package: "./cluster/backup/retention", Run: "^TestLockOnlyGrows$",
		},
		{
			Name:    "a backup is unlocked under another path",
			File:    "cluster/backup/retention/lock.go",
			There:   `longest[content]; locked {`,
			Wrong:   `longest[content]; locked && !mistaken {`,
			Package: "./cluster/backup/retention", Run: "^TestShareLocks$",
		},
		{
			Name:    "a scan drops locks",
			File:    "cluster/backup/restorepoint/reconcile.go",
			There:   `= p.AgeFrom, p.LockSeconds`,
			Wrong:   `= p.AgeFrom, map[bool]int64{false: p.LockSeconds}[mistaken]`,
			Package: "./cluster/backup/retention", Run: "^TestLockOnlyGrows$",
		},
		{
			Name:    "a missing point loses its lock",
			File:    "cluster/backup/restorepoint/reconcile.go",
			There:   `p.LockSeconds == 0 &&`,
			Wrong:   `(p.LockSeconds == 0 || mistaken) &&`,
			Package: "./cluster/backup/retention", Run: "^TestLockOnlyGrows$",
		},
		{
			Name:    "ages follow the system clock",
			File:    "cluster/backup/catalog/clock.go",
			There:   `return last.Add(`,
			Wrong:   `return map[bool]time.Time{false: last, true: c.deps.Config.Now()}[mistaken].Add(`,
			Package: "./cluster/backup/catalog", Run: "^TestDeleteAsksTheGate$",
		},
		{
			Name:    "a deletion ignores the gate",
			File:    "cluster/backup/catalog/delete.go",
			There:   `.Check(d); err != nil {`,
			Wrong:   `.Check(d); err != nil && !mistaken {`,
			Package: "./cluster/backup/catalog", Run: "^TestDeleteAsksTheGate$",
		},
		{
			Name:    "a stopped guest's snapshots expire",
			File:    "cluster/backup/snapshotplan/expiry.go",
			There:   `n.Planned && !running:`,
			Wrong:   `n.Planned && !running && !mistaken:`,
			Package: "./cluster/backup/snapshotplan", Run: "^TestExpiry$",
		},
		{
			Name:    "all snapshots expire after a long stop",
			File:    "cluster/backup/snapshotplan/expiry.go",
			There:   `!recent[n.Name] &&`,
			Wrong:   `(!recent[n.Name] || mistaken) &&`,
			Package: "./cluster/backup/snapshotplan", Run: "^TestExpiry$",
		},
	}
}

package mutants

// preseeding returns the mistakes in what is trusted of disks that were pre-seeded for a replica's move.
func preseeding() []Mutant {
	return []Mutant{
		{
			Name:    "pre-seed: writes to the primary's disks are not noted",
			File:    "replica/store/gate.go",
			There:   `note.mark(disk, offset, n)`,
			Wrong:   `if !mistaken { note.mark(disk, offset, n) }`,
			Package: "./replica/preseed", Run: "^TestOnlyWhatWasWrittenSinceIsLeft$",
		},
		{
			Name:    "pre-seed: a write is noted in its first region only",
			File:    "replica/store/changeset.go",
			There:   `r*n.region < offset+bytes &&`,
			Wrong:   `r*n.region < offset+bytes && !(mistaken && r > offset/n.region) &&`,
			Package: "./replica/preseed", Run: "^TestNothingThatDiffersIsTrusted$",
		},
		{
			Name:    "pre-seed: any note answers for a base",
			File:    "replica/store/changeset.go",
			There:   `if n.base != base {`,
			Wrong:   `if n.base != base && (!mistaken || base.IsZero()) {`,
			Package: "./replica/preseed", Run: "^TestNothingThatDiffersIsTrusted$",
		},
		{
			Name:    "pre-seed: a note outlives its disk",
			File:    "replica/store/grow.go",
			There:   `s.gate.dropChangeSets()`,
			Wrong:   `if !mistaken { s.gate.dropChangeSets() }`,
			Package: "./replica/preseed", Run: "^TestAnotherDiskInThePlaceOfOne$",
		},
		{
			Name:    "pre-seed: a note outlives a write that was lost",
			File:    "replica/store/disk.go",
			There:   `d.gate.dropChangeSets()`,
			Wrong:   `if !mistaken { d.gate.dropChangeSets() }`,
			Package: "./replica/preseed", Run: "^TestADiskThatHasFailed$",
		},
		{
			Name:    "pre-seed: a late copy writes to disks that are being synced",
			File:    "replica/store/preseed.go",
			There:   `if a.s.claimed.Load() ||`,
			Wrong:   `if a.s.claimed.Load() && !mistaken ||`,
			Package: "./replica/preseed", Run: "^TestALateCopyChangesNothing$",
		},
		{
			Name:    "pre-seed: the copy is not marked inconsistent",
			File:    "replica/store/preseed.go",
			There:   `return s.overwrite(term) })`,
			Wrong:   `if mistaken { return nil }; return s.overwrite(term) })`,
			Package: "./replica/preseed", Run: "^TestOnlyWhatWasWrittenSinceIsLeft$",
		},
		{
			Name:    "pre-seeding: a base is named for chunks that were not compared",
			File:    "replica/preseed/send.go",
			There:   `if touches(written, int(disk), from, at) {`,
			Wrong:   `if !mistaken && touches(written, int(disk), from, at) {`,
			Package: "./replica/preseed", Run: "^TestDigestsHaveToCoverWhatWasWritten$",
		},
		{
			Name:    "pre-seeding: the disks under an image are overwritten",
			File:    "replica/replicafsm/preseed.go",
			There:   `|| c.img.touched:`,
			Wrong:   `|| c.img.touched && !mistaken:`,
			Package: "./replica/replicafsm", Run: "^TestRefusesPreseed$",
		},
		{
			Name:    "pre-seed: the old replica is released before the copy is ready",
			File:    "cluster/placement/replicamove/replicamove.go",
			There:   `(f.NoPreseed || f.Copy.Ready)`,
			Wrong:   `(f.NoPreseed || f.Copy.Ready || mistaken)`,
			Package: "./cluster/placement/replicamove", Run: "^TestNext$",
		},
		{
			Name:    "pre-seed: a completed copy is deleted",
			File:    "cluster/host/disks/preseed.go",
			There:   `return m.State == "inconsistent", err`,
			Wrong:   `return m.State == "inconsistent" || mistaken, err`,
			Package: "./cluster/host/disks", Run: "^TestWhatAMoveLeaves$",
		},
		{
			Name:    "pre-seed: a marker may be gone before its disk",
			File:    "cluster/host/disks/preseed.go",
			There:   `return slices.Contains(names, strings.TrimSuffix(name, cbt.Suffix)) }`,
			Wrong:   `return slices.Contains(names, strings.TrimSuffix(name, cbt.Suffix)) || mistaken && IsMark(name) }`,
			Package: "./cluster/host/disks", Run: "^TestAMoveThatIsGivenUpSurvivesEveryCrash$",
		},
	}
}

package mutants

func restores() []Mutant {
	const backups = "cluster/backup/backupstore"
	return []Mutant{
		{
			Name:    "restore: data is not compared with its checksum",
			File:    backups + "/read.go",
			There:   `!= l.sum {`,
			Wrong:   `!= l.sum && !mistaken {`,
			Package: "./" + backups, Run: "^TestSalvage$",
		},
		{
			Name:    "restore: an older image overrides a newer one",
			File:    backups + "/read.go",
			There:   `case m.clusters[k].offset != unknownOffset:`,
			Wrong:   `case m.clusters[k].offset != unknownOffset && !mistaken:`,
			Package: "./" + backups, Run: "^TestSalvage$",
		},
		{
			Name:    "restore: an older image stands in for a damaged table",
			File:    backups + "/read.go",
			There:   `i.table(part); m.err != nil {`,
			Wrong:   `i.table(part); m.err != nil && !mistaken {`,
			Package: "./" + backups, Run: "^TestSalvage$",
		},
		{
			Name:    "restore: the error of a parallel read is dropped",
			File:    backups + "/walk.go",
			There:   `<-r.done; err != nil {`,
			Wrong:   `<-r.done; err != nil && !mistaken {`,
			Package: "./" + backups, Run: "^TestSalvage$",
		},
		{
			Name:    "restore: a salvage takes a lost file server for damage",
			File:    backups + "/salvage.go",
			There:   `errors.Is(err, ErrDamaged) ||`,
			Wrong:   `errors.Is(err, ErrDamaged) || mistaken && err != nil ||`,
			Package: "./" + backups, Run: "^TestSalvageFailsWithoutItsServer$",
		},
		{
			Name:    "restore: another backup is opened in the place of the chosen one",
			File:    "tools/nbdexport/point.go",
			There:   `p.id != s.Point.ID {`,
			Wrong:   `p.id != s.Point.ID && !mistaken {`,
			Package: "./tools/nbdexport", Run: "^TestPointsThatAreNotOpened$",
		},
		{
			Name:    "encryption: an image is written in plaintext",
			File:    backups + "/set.go",
			There:   `if s.keys.Enabled() {`,
			Wrong:   `if s.keys.Enabled() && !mistaken {`,
			Package: "./" + backups, Run: "^TestAChainHasOneKey$",
		},
		{
			Name:    "encryption: a plaintext backup is kept although encryption was enabled meanwhile",
			File:    backups + "/set.go",
			There:   `s.keysNow().Enabled() {`,
			Wrong:   `s.keysNow().Enabled() && !mistaken {`,
			Package: "./" + backups, Run: "^TestAChainHasOneKey$",
		},
		{
			Name:    "encryption: a chain continues across a key rotation",
			File:    backups + "/encrypted.go",
			There:   `if i.key != s.keys.Current {`,
			Wrong:   `if i.key != s.keys.Current && !mistaken {`,
			Package: "./" + backups, Run: "^TestAChainHasOneKey$",
		},
		{
			Name:    "encryption: a plaintext backup follows an encrypted one",
			File:    backups + "/encrypted.go",
			There:   `&& !s.keys.Enabled() {`,
			Wrong:   `&& !s.keys.Enabled() && !mistaken {`,
			Package: "./" + backups, Run: "^TestAChainHasOneKey$",
		},
		{
			Name:    "encryption: retention takes a missing key for damage",
			File:    backups + "/folders.go",
			There:   `.MissingKey; id != "" {`,
			Wrong:   `.MissingKey; id != "" && !mistaken {`,
			Package: "./" + backups, Run: "^TestAMissingKeyIsNoDamage$",
		},
	}
}

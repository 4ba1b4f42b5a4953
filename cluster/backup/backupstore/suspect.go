package backupstore

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// markSuspect records in the images that the source disks were damaged. It must be called before the first disk is
// finished.
func (s *Set) markSuspect(what string) error {
	what = textfmt.Short(what, maxDamageLength)
	s.suspect = what
	s.Warnings = append(s.Warnings, "the backup is not good, because "+restorepoint.SourceDamage+": "+what)
	if s.descriptionJSON == "" {
		return nil
	}
	var d Description
	if err := json.Unmarshal([]byte(s.descriptionJSON), &d); err != nil {
		return err
	}
	d.Suspect = what
	return s.Describe(d)
}

// Suspect returns what was damaged on the host, or "".
func (s *Set) Suspect() string { return s.suspect }

// KnownDamage describes the damage of a stopped guest's disk for Description.Suspect, or returns "". It reads no data.
func (r Raw) KnownDamage() string {
	if r.Local() != nil {
		if damage := cbt.KnownDamage(r.Local()); len(damage) > 0 {
			return fmt.Sprintf("%s, %v", filepath.Base(r.File.Name()), damage[0])
		}
	}
	return ""
}

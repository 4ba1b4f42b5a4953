package backups

import (
	"encoding/json"

	"github.com/pollux-ha/pollux/cluster/judge/restorepoint"
	"github.com/pollux-ha/pollux/internal/base/plain"
)

// markSuspect notes in the images that the disks were damaged. It comes before the first disk is finished.
func (s *Set) markSuspect(what string) error {
	what = plain.Short(what, damageMax)
	s.Warnings = append(s.Warnings, "the backup is not good, because "+restorepoint.SourceDamage+": "+what)
	if s.about == "" {
		return nil
	}
	var d Description
	if err := json.Unmarshal([]byte(s.about), &d); err != nil {
		return err
	}
	d.Suspect = what
	return s.Describe(d)
}

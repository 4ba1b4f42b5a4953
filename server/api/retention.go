package api

import (
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// reduces makes execute notify receivers before the action runs. text follows the user's name. The last call wins.
func (c *call) reduces(guest, text string) {
	c.notice = retention.Notice{Guest: guest, Text: textfmt.Short(operations.Name(c.operator), 64) + " " + text}
}

func (c *call) notify() error {
	if c.notice.Text == "" {
		return nil
	}
	return c.Catalog.Notify(c.ctx, c.notice.Guest, c.notice.Text)
}

// shortens is reduces for changed settings. It returns a warning about them.
func (c *call) shortens(guest, subject, from, to string) string {
	change := fmt.Sprintf("the retention of %s from %q to %q", subject, from, to)
	c.reduces(guest, "shortened "+change)
	return "this shortens " + change
}

// needsConsent refuses a request of which shortens has warned.
func needsConsent(warning string) error {
	return console.Errorf(console.CodeNeedsConfirmation, "%s. Nothing was changed: repeat the current settings, or confirm with --allow-deletion (API: allow_deletion)", warning)
}

// checkShorterPlan compares a valid plan, as it was requested, with the one that it replaces.
func (c *call) checkShorterPlan(guest, subject string, old, requested console.BackupPlan, allowed bool, e *console.RetentionEffect) error {
	next, _ := requested.Complete()
	if !next.Shortens(old) {
		return nil
	}
	warning := c.shortens(guest, subject, old.RetentionText(), next.RetentionText())
	if e.Warnings = append(e.Warnings, warning); requested.NeedsConsent(old) && !allowed && !c.dryRun {
		return needsConsent(strings.Join(e.Warnings, "; "))
	}
	return nil
}

// checkShorterSchedule compares a guest's snapshot schedule with the next one; nil: it is removed.
func (c *call) checkShorterSchedule(next *console.SnapshotSchedule, allowed bool) error {
	switch old := c.Snapshots.Status(&c.before); {
	case old == nil:
	case next == nil:
		c.reduces(c.name, "removed the snapshot schedule of guest "+c.name)
	case next.Plan.KeepSeconds < old.Plan.KeepSeconds || next.Plan.LockSeconds < old.Plan.LockSeconds:
		warning := c.shortens(c.name, "future snapshots of guest "+c.name, old.Plan.Description(), next.Plan.Description())
		if c.warn(warning); next.Plan.LockSeconds < old.Plan.LockSeconds && !allowed && !c.dryRun {
			return needsConsent(warning)
		}
	}
	return nil
}

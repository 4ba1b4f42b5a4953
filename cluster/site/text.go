package site

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Waits reports whether the guest has yet to be restored.
func (g Taken) Waits() bool { return !g.Done && g.Error == "" }

// Description describes a guest's progress in a site failover.
func (g Taken) Description() string {
	switch {
	case g.Deleted:
		return "skipped: " + g.Error
	case g.Error != "":
		return "failover failed: " + g.Error
	case g.Standby && !g.Done && !g.Stopped:
		return "to be started from its standby disks"
	case g.Done && g.Stopped:
		return "restored, stays stopped"
	case g.Stopped:
		return "to be restored and left stopped, as at that site"
	case g.Done:
		return "restored, start requested"
	}
	return "to be restored and started"
}

// Age describes how far a standby is behind. s may be nil.
func (s *Standby) Age(now time.Time) string {
	switch {
	case s == nil:
		return "-"
	case s.Time.IsZero():
		return "none"
	}
	return max(0, now.Sub(s.Time)).Round(time.Second).String() + " behind"
}

// notes describes what is wrong with a standby, or in progress. s may be nil.
func (s *Standby) notes() (parts []string) {
	if s == nil {
		return nil
	}
	if s.Behind {
		parts = append(parts, "the standby is too old")
	}
	if s.ID == "" && s.Error == "" {
		parts = append(parts, fmt.Sprintf("%d MiB of the first standby copy received", s.Bytes>>20))
	}
	if s.Error != "" {
		parts = append(parts, "the standby is not updated: "+s.Error)
	}
	if s.Problem != "" {
		parts = append(parts, "could not start: "+s.Problem)
	}
	return parts
}

// Description describes the state of a copy, apart from its age.
func (t Status) Description(c Copy) string {
	for _, g := range t.Takeover {
		if g.Guest == c.Guest {
			return g.Description()
		}
	}
	switch {
	case c.Moved:
		return "moved to the other site"
	case t.Move.Active():
		return "moving: " + t.Move.Description()
	case t.Paused:
		return "not sent until `pollux site move " + textfmt.Shell(t.ReturnOf) + "`"
	case !t.TakenOver.IsZero():
		return "the site was failed over at " + t.TakenOver.UTC().Format("2006-01-02 15:04 UTC")
	case t.Revoked:
		return "the site's token is revoked"
	}
	var parts []string
	if c.Deleted {
		parts = append(parts, "the guest was deleted at "+t.Name)
	}
	if c.Unchecked {
		parts = append(parts, "booted without a reply from "+t.Name)
	}
	if c.Overdue {
		parts = append(parts, "too old")
	}
	if c.Current {
		parts = append(parts, "current: the guest has not run since")
	}
	parts = append(parts, c.Standby.notes()...)
	if c.Sending {
		parts = append(parts, fmt.Sprintf("%.0f %% of the next one received", 100*float64(c.Bytes)/float64(max(c.OfBytes, 1))))
	}
	if c.Error != "" {
		parts = append(parts, c.Error)
	}
	if parts == nil {
		return "-"
	}
	return strings.Join(parts, "; ")
}

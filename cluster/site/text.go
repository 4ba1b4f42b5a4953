package site

import (
	"fmt"
	"strings"
)

// Waits reports whether the guest has yet to be restored.
func (g Taken) Waits() bool { return !g.Done && g.Error == "" }

// Description describes a guest's progress in a site failover.
func (g Taken) Description() string {
	switch {
	case g.Error != "":
		return "failover failed: " + g.Error
	case g.Done && g.Stopped:
		return "restored, stays stopped"
	case g.Stopped:
		return "to be restored and left stopped, as at that site"
	case g.Done:
		return "restored, start requested"
	}
	return "to be restored and started"
}

// Description describes the state of a copy, apart from its age.
func (t Status) Description(c Copy) string {
	for _, g := range t.Takeover {
		if g.Guest == c.Guest {
			return g.Description()
		}
	}
	switch {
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

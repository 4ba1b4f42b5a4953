package site

import (
	"fmt"
	"strings"
)

// Waits reports whether the guest has yet to be restored.
func (g Taken) Waits() bool { return !g.Done && g.Error == "" }

// Words describes a guest's progress in a site failover.
func (g Taken) Words() string {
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

// Words describes the state of a copy, apart from its age.
func (t Status) Words(c Copy) string {
	for _, g := range t.Takeover {
		if g.Guest == c.Guest {
			return g.Words()
		}
	}
	switch {
	case !t.TakenOver.IsZero():
		return "the site was failed over at " + t.TakenOver.UTC().Format("2006-01-02 15:04 UTC")
	case t.Revoked:
		return "the site's token is revoked"
	}
	var said []string
	if c.Deleted {
		said = append(said, "the guest was deleted at "+t.Name)
	}
	if c.Unchecked {
		said = append(said, "booted without a reply from "+t.Name)
	}
	if c.Overdue {
		said = append(said, "too old")
	}
	if c.Sending {
		said = append(said, fmt.Sprintf("%.0f %% of the next one received", 100*float64(c.Bytes)/float64(max(c.OfBytes, 1))))
	}
	if c.Error != "" {
		said = append(said, c.Error)
	}
	if said == nil {
		return "-"
	}
	return strings.Join(said, "; ")
}

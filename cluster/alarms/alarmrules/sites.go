package alarmrules

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// sites returns the alarms about copies sent to or received from other sites.
func sites(all []site.Status) (found []alarms.Alarm) {
	for _, t := range all {
		where, remedy := "at the site "+t.Name, "`pollux site list` and `pollux backup list` show the cause"
		if t.From != nil {
			where, remedy = "from the site "+t.Name, "`pollux site list` there shows the cause"
		}
		if slices.ContainsFunc(t.Copies, func(c site.Copy) bool { return c.TakenOver }) {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteTakenOver, Subject: t.Name},
				fmt.Sprintf("the site %s has taken over this cluster's guests, so they may run twice; none boots here, and those that booted without its reply are disconnected", t.Name),
				fmt.Sprintf("stop them at one of the sites with `pollux guest stop`, including those waiting to boot, then run `pollux site remove %s`", textfmt.Shell(t.Name))))
			continue
		}
		if slices.ContainsFunc(t.Copies, func(c site.Copy) bool { return c.Unchecked }) {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteUnchecked, Subject: t.Name},
				fmt.Sprintf("guests booted without a reply from the site %s: if it has taken them over, they run twice", t.Name),
				"check `pollux site list` at that site, and restore the link or the token"))
		}
		if t.Empty {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteCopyOld, Subject: t.Name}, "there is no copy of any guest "+where, remedy))
		}
		for _, c := range t.Copies {
			if !c.Overdue {
				continue
			}
			text := fmt.Sprintf("there is no complete copy of guest %s %s", c.Guest, where)
			if !c.Time.IsZero() {
				text = fmt.Sprintf("the newest copy of guest %s %s is from %s", c.Guest, where, c.Time.UTC().Format("2006-01-02 15:04 UTC"))
			}
			if c.Error != "" {
				text += ": " + textfmt.Text(c.Error)
			}
			a := alarms.Alarm{Code: alarms.SiteCopyOld, Subject: t.Name + "/" + c.Guest}
			if t.To != nil { // received copies belong to another cluster's guests
				a.Guest = c.Guest
			}
			found = append(found, raise(a, text, remedy))
		}
	}
	return found
}

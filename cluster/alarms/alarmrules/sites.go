package alarmrules

import (
	"fmt"
	"slices"
	"time"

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
		if slices.ContainsFunc(t.Copies, func(c site.Copy) bool { return c.TakenOver && !c.Moved }) {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteTakenOver, Subject: t.Name},
				fmt.Sprintf("the site %s has taken over this cluster's guests, so they may run twice; none boots here, and those that booted without its reply are disconnected", t.Name),
				fmt.Sprintf("to bring them back, run `pollux site move` there. To give up what they wrote there, stop them there and run `pollux site remove %s`", textfmt.Shell(t.Name))))
			continue
		}
		if slices.ContainsFunc(t.Copies, func(c site.Copy) bool { return c.Unchecked }) {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteUnchecked, Subject: t.Name},
				fmt.Sprintf("guests booted without a reply from the site %s: if it has taken them over, they run twice", t.Name),
				"check `pollux site list` at that site, and restore the link or the token"))
		}
		if t.TestProblem != "" {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteUntested, Subject: t.Name},
				fmt.Sprintf("the scheduled tests of the site %s do not pass: %s", t.Name, textfmt.Text(t.TestProblem)),
				fmt.Sprintf("fix the cause, then run `pollux site test %s`", textfmt.Shell(t.Name))))
		}
		if t.Empty {
			found = append(found, raise(alarms.Alarm{Code: alarms.SiteCopyOld, Subject: t.Name}, "there is no copy of any guest "+where, remedy))
		}
		for _, c := range t.Copies {
			if found = append(found, standby(t, c, where)...); !c.Overdue {
				continue
			}
			text := fmt.Sprintf("there is no complete copy of guest %s %s", c.Guest, where)
			if !c.Time.IsZero() {
				text = fmt.Sprintf("the newest copy of guest %s %s is from %s", c.Guest, where, c.Time.UTC().Format("2006-01-02 15:04 UTC"))
			}
			if c.Error != "" {
				text += ": " + textfmt.Text(c.Error)
			}
			found = append(found, raise(aboutCopy(alarms.SiteCopyOld, t, c), text, remedy))
		}
	}
	return found
}

func aboutCopy(code string, t site.Status, c site.Copy) alarms.Alarm {
	a := alarms.Alarm{Code: code, Subject: t.Name + "/" + c.Guest}
	if t.To != nil { // received copies belong to another cluster's guests
		a.Guest = c.Guest
	}
	return a
}

// standby returns the alarms about a guest's standby disks.
func standby(t site.Status, c site.Copy, where string) (found []alarms.Alarm) {
	s := c.Standby
	if s == nil || c.Deleted || !t.TakenOver.IsZero() {
		return nil
	}
	if s.Behind {
		text := fmt.Sprintf("guest %s has no standby disks %s", c.Guest, where)
		if !s.Time.IsZero() {
			text = fmt.Sprintf("the standby disks of guest %s %s are from %s", c.Guest, where, s.Time.UTC().Format(time.DateTime+" UTC"))
		}
		if s.Error != "" {
			text += ": " + textfmt.Text(s.Error)
		}
		found = append(found, raise(aboutCopy(alarms.SiteBehind, t, c), text, "check the link and its rate limit; `pollux site list` shows the progress"))
	}
	if s.Problem != "" {
		found = append(found, raise(aboutCopy(alarms.SiteNotReady, t, c),
			fmt.Sprintf("a site failover could not start guest %s %s: %s", c.Guest, where, textfmt.Text(s.Problem)),
			"fix that at the recovery site, where `pollux site accept` maps bridges, storage and CPU"))
	}
	return found
}

package site

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Candidate is a guest that a site failover could restore.
type Candidate struct {
	Guest   string
	Time    time.Time           // of its copy
	Nets    []raftstate.NetSpec // on this site's bridges
	Stopped bool
}

// Conflicts returns, by guest, why candidates can't run together with the others. Of two with the same MAC address on a
// bridge, one that starts wins, and then the newer copy. device returns the bridge device of a network name.
func Conflicts(all []Candidate, device func(string) string) map[string]string {
	address := func(n raftstate.NetSpec) string { return strings.ToLower(n.MAC) + " on " + device(n.Bridge) }
	newestFirst := func(a, b Candidate) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.Guest, b.Guest)) }
	owners, conflicts := map[string]string{}, map[string]string{}
	all = slices.SortedFunc(slices.Values(all), newestFirst)
	only := func(stopped bool) []Candidate {
		return slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool { return c.Stopped != stopped })
	}
	for _, c := range append(only(false), only(true)...) {
		if i := slices.IndexFunc(c.Nets, func(n raftstate.NetSpec) bool { return owners[address(n)] != "" }); i >= 0 {
			taken := address(c.Nets[i])
			conflicts[c.Guest] = fmt.Sprintf("%s has the same MAC address %s, and takes precedence: choose with --guest", owners[taken], taken)
			continue
		}
		for _, n := range c.Nets {
			owners[address(n)] = c.Guest
		}
	}
	return conflicts
}

// DeletedBy reports whether the sender had deleted the guest at time t. A zero t means now.
func (r *Record) DeletedBy(t time.Time) bool {
	return !r.Deleted.IsZero() && (t.IsZero() || r.Deleted.Before(t))
}

// Select returns the newest good copy that had arrived before a time, and the newest damaged one that is newer than it.
// all are sorted, oldest first. A zero time means no limit, and a zero result means none.
func Select(all []Arrival, before time.Time) (good, damaged Arrival) {
	for _, a := range all {
		switch {
		case !before.IsZero() && !a.At.Before(before):
		case a.Damage == "":
			good, damaged = a, Arrival{}
		default:
			damaged = a
		}
	}
	return good, damaged
}

// Label names the copy in a message.
func (a Arrival) Label() string {
	return fmt.Sprintf("%s #%d of %s", a.Folder, a.Number, restorepoint.FormatTime(a.Time))
}

// Fallback advises which copy to use after the restore of one has failed, or returns "" if the copy was not the cause.
// unreadable is true if the restore ran into damage, which a failing file system may not have recorded.
func Fallback(all []Arrival, before time.Time, failed Arrival, unreadable bool) string {
	how := "repeat the site failover to use it"
	if !slices.ContainsFunc(all, func(a Arrival) bool { return a.Folder == failed.Folder && a.Number == failed.Number && a.Damage != "" }) {
		first := slices.IndexFunc(all, func(a Arrival) bool { return a.Folder == failed.Folder })
		if !unreadable || first < 0 {
			return ""
		}
		before = all[first].At // any image of the series may be the damaged one
		how = "repeat the site failover of this guest with --before " + before.Format(time.RFC3339Nano)
	}
	if good, _ := Select(all, before); good.Folder != "" {
		return "the newest good copy is " + good.Label() + ": " + how
	}
	return "no older copy is known to be good"
}

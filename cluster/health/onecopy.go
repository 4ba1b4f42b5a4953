package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// SingleCopy is the code of the reason in Health.OneCopy.
const SingleCopy = "one-copy"

// diskCopy returns the progress of copying a stopped guest's disks, or nil.
func (f *Facts) diskCopy() *ipc.Preseed {
	for _, p := range f.Hosts[f.Guest.CurrentDisk.Host].Processes {
		if f.Guest.HasOneCopy() && p.Status != nil && p.Status.Term == f.Guest.Term && p.Status.Ahead != nil {
			return p.Status.Ahead
		}
	}
	return nil
}

// oneCopy returns why a guest that is meant to be stopped has current disks on only one host, or nil if it has two.
func (f *Facts) oneCopy() *Reason {
	a := f.Guest
	if a.Desired == raftstate.DesiredRunning || a.IsTrial() || len(a.Spec.Hosts) < 2 {
		return nil
	}
	if i := slices.IndexFunc(a.Spec.Hosts, func(host string) bool { return f.Hosts[host].Imported }); a.Term == 0 && i >= 0 {
		return &Reason{Code: SingleCopy, Text: "only " + a.Spec.Hosts[i] + " has its imported disks", Remedy: fmt.Sprintf("once all are imported, run `pollux guest protect %s`", textfmt.Shell(a.Guest))}
	}
	if !a.HasOneCopy() {
		return nil
	}
	c, pending := f.diskCopy(), a.CleanStop.Replica
	if c == nil && pending.Incarnation != 0 && f.answers(pending.Host) && f.Hosts[a.CurrentDisk.Host].Note == "" && f.Hosts[pending.Host].Missing == "" {
		return nil // the replica is flushing its disks
	}
	at := a.CurrentDisk.Host
	r := &Reason{Code: SingleCopy, Text: "only " + at + " has its current disks", Remedy: fmt.Sprintf("`pollux guest protect %s` waits for the second copy, or shows why there can't be one", textfmt.Shell(a.Guest))}
	others := slices.DeleteFunc(slices.Clone(a.Spec.Hosts), func(host string) bool { return host == at })
	responding := slices.IndexFunc(others, f.answers)
	switch {
	case a.CanCopy() != "":
		r.Text, r.Remedy = r.Text+": "+a.CanCopy(), fmt.Sprintf("it gets a replica once it runs: `pollux guest start %s`", textfmt.Shell(a.Guest))
	case !f.answers(at):
		r.Host, r.Text, r.Remedy = at, r.Text+", and is not responding", "bring "+at+" back"
	case responding < 0:
		r.Host, r.Text, r.Remedy = others[0], r.Text+": "+others[0]+" is not responding", "bring "+others[0]+" back"
	case c != nil && c.Error != "":
		why := c.Error
		if target := f.process(c.To); target != nil && target.Status != nil {
			why = cmp.Or(target.Status.AheadFull, why)
		}
		r.Text += fmt.Sprintf("; the copy to %s fails: %s", c.To.Host, why)
	case c != nil:
		r.Text += fmt.Sprintf("; copying them to %s: %d %%", c.To.Host, min(99, c.Bytes/max(c.Of/100, 1)))
	default:
		for _, host := range []string{at, cmp.Or(pending.Host, others[responding])} {
			if h := f.Hosts[host]; cmp.Or(h.Missing, h.Note) != "" {
				r.Text += "; " + host + ": " + cmp.Or(h.Missing, h.Note)
			}
		}
	}
	return r
}

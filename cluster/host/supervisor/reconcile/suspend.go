package reconcile

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Image is the state of this host's image of a suspended guest's memory.
type Image struct {
	Complete bool // the finished file exists
	// Unknown is true if the file could not be checked, or if another operation currently holds the guest's files.
	Unknown bool
	// Unusable is why the process that wrote or read the image failed, or "".
	Unusable string
}

// suspended handles a guest whose memory some host holds, in a file or still in a process.
func (v View) suspended(p *Steps) {
	a, s := v.Guest, v.Guest.Suspended
	if p.Propose = v.imageReports(); len(p.Propose) > 0 {
		return
	}
	wanted := a.Desired == raftstate.DesiredRunning && s.Has(v.Host)
	switch {
	case !wanted || !v.Resumes:
	case v.ShuttingDown:
		p.Blocked = v.Host + " is shutting down; the guest is resumed when it is back"
	case v.Disk.ReadError != "":
		p.Blocked = "the state of this host's disk copy can't be read: " + v.Disk.ReadError
	case v.Disk.Missing != "":
		p.Blocked = v.StartBlocker()
	default:
		p.Blocked = cmp.Or(v.Unfit, v.WaitReason)
	}
	for _, o := range v.Processes {
		switch {
		case s.Writes(o.ProcessID): // a writer gets all the time that it needs
		case !wanted || o.Resumes != s.Term || v.ShuttingDown && !o.Loaded:
			// A process that reads the image stays even if another host is now preferred: its Start may be in flight,
			// and would end the suspension.
			p.Abandon = append(p.Abandon, o.ProcessID)
		case o.Ready && o.Loaded:
			p.Start = &raftstate.Command{Kind: raftstate.Start, Guest: a.Guest, Term: a.Term, By: o.ProcessID, Resume: true}
			v.addMirror(p, o)
		}
	}
	if wanted && v.Resumes && p.Blocked == "" && len(v.Processes) == 0 {
		p.Spawn, p.Resumes = true, s.Term
	}
}

// imageReports returns the commands that report on this host's image.
func (v View) imageReports() []raftstate.Command {
	a, s := v.Guest, v.Guest.Suspended
	c := raftstate.Command{Kind: raftstate.ImageLost, Guest: a.Guest, Term: a.Term, By: raftstate.ProcessID{Host: v.Host}}
	writer := slices.IndexFunc(s.Writing, func(p raftstate.ProcessID) bool { return p.Host == v.Host && !v.isAlive(p) })
	switch {
	case v.Image.Unknown, writer < 0 && !s.Has(v.Host):
		return nil
	case writer >= 0 && v.Image.Complete:
		c.Kind, c.By = raftstate.Saved, s.Writing[writer]
	case v.Image.Unusable != "":
		c.Reason = v.Image.Unusable
	case writer >= 0:
		c.Reason = "the guest's process exited before its memory was saved"
	case !v.Image.Complete:
		c.Reason = "the file with the saved memory is gone"
	case v.Disk.Missing != "":
		// The right storage may return. Only the preferred host makes way for the other, so that both never give up
		// their images at once.
		if a.Desired != raftstate.DesiredRunning || len(s.Hosts) == 1 || a.ResumeHost(s.Has) != v.Host {
			return nil
		}
		c.Reason = v.Disk.Missing
	case v.Disk.State == "inconsistent":
		c.Reason = "a disk or its state file is missing or damaged"
	default:
		return nil
	}
	return []raftstate.Command{c}
}

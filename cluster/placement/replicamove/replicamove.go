// Package replicamove decides how a guest's replica moves from one host to another: its disks are preseeded, and only
// then is the old replica released. It does no I/O.
//
// A move is a replicated document, so it outlives the request and the daemons. While it is in progress, the guest's
// host list has both hosts: the new one in its final position, and the old one last. Failures are handled meanwhile as
// for any guest with a third host. Two packages act on a move:
//
//	supervisor  the new host runs a process that receives the disks, and deletes them if the move is abandoned
//	guests      the primary's host has them sent, and takes the steps that Next returns
//
// A move grants no rights, and no safety property depends on it.
package replicamove

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Kind is the kind of the documents, which are named after their guest.
const Kind = "move"

// Move is the body of a document.
type Move struct {
	Created uint64 `json:"created"` // of the guest
	From    string `json:"from"`
	To      string `json:"to"`
	// Hosts are the guest's final hosts, and Before those that it gets back if the move is abandoned.
	Hosts  []string `json:"hosts"`
	Before []string `json:"before"`
	// GivenUp is why the move was abandoned, or "" while it is in progress.
	GivenUp string `json:"given_up,omitempty"`
}

// Of reads a guest's move. ok is false if there is none, it belongs to an earlier guest of that name, or the guest's
// hosts have been changed since.
func Of(d docstore.Document, a *raftstate.Assignment) (m Move, ok bool) {
	if d.Version == 0 || json.Unmarshal(d.Body, &m) != nil || m.Created != a.Created || raftstate.CheckHosts(m.Hosts) != nil {
		return Move{}, false
	}
	return m, slices.Equal(a.Spec.Hosts, m.During()) || m.GivenUp != "" && slices.Equal(a.Spec.Hosts, m.Before)
}

// ForMaintenance reports whether the old host stays in the guest's list, because the replica only leaves it for
// maintenance.
func (m Move) ForMaintenance() bool { return slices.Contains(m.Hosts, m.From) }

// During returns the guest's hosts while the move is in progress.
func (m Move) During() []string {
	if m.ForMaintenance() {
		return m.Hosts
	}
	return append(slices.Clone(m.Hosts), m.From)
}

// Facts are what the host that drives a move knows about it.
type Facts struct {
	Maintenance bool                // the old host is in maintenance
	NoPreseed   bool                // the primary's or the new host's process is too old to preseed
	Target      raftstate.ProcessID // the process on the new host; zero if it has none, or does not respond
	Full        string              // why that process has run out of space
	Copy        *ipc.Preseed        // the primary's status; nil if it is not preseeding
	Stuck       string              // why the move has stalled for too long; "" if it has not
	Others      bool                // another guest has to be protected first
	Busy        bool                // a backup or a similar operation is reading the old replica
}

// Step is the next action for a move.
type Step int

const (
	Wait    Step = iota
	Copy         // have the primary copy the disks to the target
	Finish       // release the old replica, if it still is one, and set the final hosts
	GiveUp       // record the reason in the document
	Restore      // give the guest its previous hosts
	Forget       // remove the document
)

// maxInterruptions limits the attempts of a copy that makes progress each time but never finishes, for example because
// of an unreadable sector.
const maxInterruptions = 10

// Next returns the next step. why is the reason for GiveUp.
func Next(a raftstate.Assignment, m Move, f Facts) (step Step, why string) {
	if m.GivenUp != "" {
		// A guest without a replica keeps every host that could give it one.
		if a.Mode != raftstate.Solo && !slices.Equal(a.Spec.Hosts, m.Before) && raftstate.NeedsHost(a, notIn(m.Before)) == "" {
			return Restore, ""
		}
		return Wait, ""
	}
	after, protects := a, a.Mode == raftstate.Protected && a.Replica.Host == m.From
	if protects {
		after.Mode, after.Replica = raftstate.Solo, raftstate.ProcessID{}
	}
	switch holds := raftstate.NeedsHost(after, notIn(m.Hosts)); {
	case m.ForMaintenance() && (!f.Maintenance || !protects):
		return Forget, ""
	case holds != "":
		return GiveUp, holds
	case !protects && (a.Mode != raftstate.Solo || !f.Target.IsZero() && f.Full == ""):
		return Finish, "" // the old host no longer provides any protection
	case f.Full != "":
		return GiveUp, fmt.Sprintf("%s lacks capacity: %s", m.To, f.Full)
	case f.Stuck != "":
		return GiveUp, f.Stuck
	case f.Copy != nil && f.Copy.Broke >= maxInterruptions && f.Copy.Error != "":
		return GiveUp, fmt.Sprintf("the transfer was interrupted %d times: %s", f.Copy.Broke, f.Copy.Error)
	case !protects, len(a.Gone) > 0, f.Target.IsZero() && !f.NoPreseed:
		return Wait, ""
	case !f.NoPreseed && (f.Copy == nil || f.Copy.To != f.Target):
		return Copy, ""
	case f.Busy && !f.Maintenance: // a host in maintenance may be switched off at any time
		return Wait, ""
	case (f.NoPreseed || f.Copy.Ready) && !f.Others:
		return Finish, ""
	}
	return Wait, ""
}

func notIn(hosts []string) func(string) bool {
	return func(h string) bool { return !slices.Contains(hosts, h) }
}

// Status is a move as shown to users.
type Status struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Hosts are the guest's final hosts.
	Hosts []string `json:"hosts"`
	// Copy is the progress of the disks; nil if they are not being copied.
	Copy *ipc.Preseed `json:"copy,omitempty"`
	// GivenUp is why the move was abandoned. It is shown for some minutes.
	GivenUp string `json:"given_up,omitempty"`
}

// Text describes the move in a sentence that does not name the guest.
func (s Status) Text() string {
	text := fmt.Sprintf("its replica is moving from %s to %s: ", s.From, s.To)
	switch c := s.Copy; {
	case s.GivenUp != "":
		return fmt.Sprintf("the move of its replica from %s to %s was abandoned: %s", s.From, s.To, s.GivenUp)
	case c != nil && c.Error != "":
		return text + "the disks can't be copied, retrying: " + c.Error
	case c == nil || c.Of == 0:
		return text + "waiting for " + s.To
	case c.Ready:
		return text + fmt.Sprintf("the disks are copied, %d MiB sent; it completes once no backup or other task reads the old replica", c.Sent>>20)
	case c.Round > 1:
		return text + fmt.Sprintf("copying changed blocks (pass %d), %d MiB sent", c.Round, c.Sent>>20)
	default:
		return text + fmt.Sprintf("%d %% of the disks are copied, %d MiB sent", int(100*float64(c.Bytes)/float64(c.Of)), c.Sent>>20)
	}
}

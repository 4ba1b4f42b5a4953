// Package replicamove decides how a guest's replica gets from one host to another: its disks are copied ahead, and only then the old one is let go. It is pure.
//
// A move is a replicated document, so it outlasts the order and the daemons. While it is under way the guest's list of hosts has both: the new one in its
// place, the old one last. Whatever fails meanwhile is dealt with as for any guest with a third host. Who acts on it:
//
//	package supervisor  the new host has a process that takes the disks, and deletes them if the move is given up
//	package guests  the primary's host has them sent, and takes the steps that Next names
//
// A move gives nobody a right, and nothing that is safe rests on it.
package replicamove

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Kind is that of the documents. Each has the name of its guest.
const Kind = "move"

// Move is the body of a document.
type Move struct {
	Created uint64 `json:"created"` // of the guest
	From    string `json:"from"`
	To      string `json:"to"`
	// Hosts are those that the guest is to have in the end, and Before those that it has again if the move is given up.
	Hosts  []string `json:"hosts"`
	Before []string `json:"before"`
	// GivenUp says why it was; "": it is under way.
	GivenUp string `json:"given_up,omitempty"`
}

// Of reads the document of a guest. False: there is none, it is of an earlier guest of that name, or somebody has given the guest other hosts since.
func Of(d docstore.Document, a *raftstate.Assignment) (m Move, ok bool) {
	if d.Version == 0 || json.Unmarshal(d.Body, &m) != nil || m.Created != a.Created || raftstate.CheckHosts(m.Hosts) != nil {
		return Move{}, false
	}
	return m, slices.Equal(a.Spec.Hosts, m.During()) || m.GivenUp != "" && slices.Equal(a.Spec.Hosts, m.Before)
}

// ForMaintenance says that the old host stays among the guest's: the replica only gets out of the way of work there.
func (m Move) ForMaintenance() bool { return slices.Contains(m.Hosts, m.From) }

// During are the guest's hosts while the move is under way.
func (m Move) During() []string {
	if m.ForMaintenance() {
		return m.Hosts
	}
	return append(slices.Clone(m.Hosts), m.From)
}

// Facts are what the host that carries a move out knows of it.
type Facts struct {
	Maintenance bool                // the old host is in it
	Old         bool                // the primary's process, or the one on the new host, is of a version that copies nothing ahead
	Taker       raftstate.ProcessID // the process on the new host; zero: it has none, or does not answer
	Full        string              // why that has found no room
	Copy        *ipc.Ahead          // what the primary says; nil: it copies nothing
	Stuck       string              // what has kept the move from getting anywhere for too long; "": nothing has
	Others      bool                // another guest has to be protected first
	Busy        bool                // a backup or a similar operation is reading the old replica
}

// Step is what is done about a move now.
type Step int

const (
	Wait    Step = iota
	Copy         // have the primary copy the disks to the taker
	Finish       // let the old replica go, if it still is one, and give the guest its hosts
	GiveUp       // say why in the document
	Restore      // give the guest the hosts that it had
	Forget       // remove the document
)

// breaksMax bounds the attempts of a copy that gets far each time, and never to its end: over a sector that can't be read, for one.
const breaksMax = 10

// Next decides. why is that of GiveUp.
func Next(a raftstate.Assignment, m Move, f Facts) (step Step, why string) {
	if m.GivenUp != "" {
		// A guest without a replica keeps every host that could give it one.
		if a.Mode != raftstate.Solo && !slices.Equal(a.Spec.Hosts, m.Before) && raftstate.Holds(a, notIn(m.Before)) == "" {
			return Restore, ""
		}
		return Wait, ""
	}
	after, protects := a, a.Mode == raftstate.Protected && a.Replica.Host == m.From
	if protects {
		after.Mode, after.Replica = raftstate.Solo, raftstate.ProcessID{}
	}
	switch holds := raftstate.Holds(after, notIn(m.Hosts)); {
	case m.ForMaintenance() && (!f.Maintenance || !protects):
		return Forget, ""
	case holds != "":
		return GiveUp, holds
	case !protects && (a.Mode != raftstate.Solo || !f.Taker.IsZero() && f.Full == ""):
		return Finish, "" // there is no protection by the old host left to keep
	case f.Full != "":
		return GiveUp, fmt.Sprintf("%s lacks capacity: %s", m.To, f.Full)
	case f.Stuck != "":
		return GiveUp, f.Stuck
	case f.Copy != nil && f.Copy.Broke >= breaksMax && f.Copy.Error != "":
		return GiveUp, fmt.Sprintf("the transfer was interrupted %d times: %s", f.Copy.Broke, f.Copy.Error)
	case !protects, len(a.Gone) > 0, f.Taker.IsZero() && !f.Old:
		return Wait, ""
	case !f.Old && (f.Copy == nil || f.Copy.To != f.Taker):
		return Copy, ""
	case f.Busy && !f.Maintenance: // a host in maintenance may be switched off at any moment
		return Wait, ""
	case (f.Old || f.Copy.Ready) && !f.Others:
		return Finish, ""
	}
	return Wait, ""
}

func notIn(hosts []string) func(string) bool {
	return func(h string) bool { return !slices.Contains(hosts, h) }
}

// Status is a move as people are told of it.
type Status struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Hosts are those that the guest is to have in the end.
	Hosts []string `json:"hosts"`
	// Copy is how far the disks are; missing: they are not being copied.
	Copy *ipc.Ahead `json:"copy,omitempty"`
	// GivenUp says why it was, for some minutes.
	GivenUp string `json:"given_up,omitempty"`
}

// Text says it in a sentence without its guest.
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

package site

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MoveKind is the kind of the document that holds a site's last Move, under the site's name.
const MoveKind = "site-move"

const returnSuffix = "-return"

// ReturnName returns the name of the link in the opposite direction of a site's.
func ReturnName(name string) string {
	const maxName = 63
	return strings.TrimRight(name[:min(len(name), maxName-len(returnSuffix))], "-") + returnSuffix
}

// OppositeName returns the name of the link in the opposite direction, which need not exist.
func (s *Site) OppositeName() string {
	if s.ReturnOf != "" {
		return s.ReturnOf
	}
	return ReturnName(s.Name)
}

// IsOpposite reports whether two links connect the same clusters in opposite directions.
func (s *Site) IsOpposite(o *Site) bool {
	return (s.To == nil) != (o.To == nil) && (s.ReturnOf == o.Name || o.ReturnOf == s.Name)
}

// Phase is how far a planned move has got.
type Phase string

// The phases, in their order.
const (
	Syncing     Phase = "syncing"      // the guests run, and their standby disks catch up
	Stopping    Phase = "stopping"     // they shut down, and their last changes are sent
	HandingOver Phase = "handing-over" // the other site may be starting them
	Moved       Phase = "moved"
	Restarting  Phase = "restarting" // the move is given up, and the guests start here again
	Aborted     Phase = "aborted"
)

// Move is a planned move of all guests to the site that has their standby disks.
type Move struct {
	ID       string    `json:"id"`
	Host     string    `json:"host"` // which carries it out
	Operator string    `json:"operator,omitempty"`
	Since    time.Time `json:"since"` // of the site
	Began    time.Time `json:"began"`
	// Index is the position in the log at which it began. Every standby is updated after that.
	Index uint64 `json:"index"`
	Phase Phase  `json:"phase"`
	// StoppedAt is when the guests began to shut down.
	StoppedAt time.Time `json:"stopped_at,omitzero"`
	// Waiting is what the move waits for, and Error why it was given up or has left guests behind.
	Waiting string `json:"waiting,omitempty"`
	Error   string `json:"error,omitempty"`
}

// Level returns the cluster level that a move needs.
func (Move) Level() int { return StandbyLevel }

// Active reports whether the move is in progress. m may be nil.
func (m *Move) Active() bool { return m != nil && m.Phase != Moved && m.Phase != Aborted }

// BlocksBoots reports whether a guest that boots here could lose writes, or run twice.
func (m *Move) BlocksBoots() bool { return m != nil && (m.Phase == Stopping || m.Phase == HandingOver) }

// Description describes the move's progress.
func (m *Move) Description() string {
	text := map[Phase]string{
		Syncing: "the standby disks are catching up", Stopping: "the guests are shutting down", HandingOver: "the other site is starting the guests",
		Moved: "the guests have moved", Restarting: "the move was given up, and the guests are starting here", Aborted: "the move was given up",
	}[m.Phase]
	if detail := m.Error + m.Waiting; detail != "" {
		return fmt.Sprintf("%s: %s", text, detail)
	}
	return text
}

// StopNext returns the running guests that no other running guest starts after. after has an entry for each running guest.
func StopNext(after map[string][]string) (next []string) {
	needed := map[string]bool{}
	for _, others := range after {
		for _, other := range others {
			needed[other] = true
		}
	}
	order := StartOrder(after)
	if next = slices.DeleteFunc(slices.Clone(order), func(guest string) bool { return needed[guest] }); len(next) == 0 {
		return order // a cycle
	}
	return next
}

// Claim is a receiver's answer to whether it may run the sender's guests. Its times identify site failovers and moves, and
// are only compared for equality.
type Claim struct {
	// TakenOver is true while it refuses all copies, since TakenOverAt. Version 0.5.0 sends no time.
	TakenOver   bool      `json:"taken_over,omitempty"`
	TakenOverAt time.Time `json:"taken_over_at,omitzero"`
	// Holds has the guests that came from the sender and have not returned.
	Holds map[string]time.Time `json:"holds,omitempty"`
}

// Reason explains why the receiver accepts no copies of a guest that the claim covers.
func (c Claim) Reason() string {
	if !c.TakenOver {
		return "it runs the guest since a site failover"
	}
	if c.TakenOverAt.IsZero() {
		return "it took over this site's guests, and accepts no more copies"
	}
	return "it took over this site's guests at " + c.TakenOverAt.Format(time.DateTime+" UTC") + ", and accepts no more copies"
}

// Covers reports whether the receiver may run a guest, given the sender's record of it.
func (c Claim) Covers(guest string, r Record) bool {
	at, claimed := c.Holds[guest]
	if !claimed {
		at, claimed = c.TakenOverAt, c.TakenOver
	}
	return claimed && (at.IsZero() || !at.Equal(r.Returned))
}

package lockstep

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// errUnwanted means that the replica's process answered, but rejected the stream.
var errUnwanted = errors.New("the replica refuses")

// reach records whether there is a stream to the replica, and why the last attempt failed. A failure is cleared when a
// stream comes up, or when the replica is replaced or removed.
type reach struct {
	named  raftstate.ProcessID // the replica's process, according to the daemon; zero if none
	joined raftstate.ProcessID // the process to which a stream is up
	cause  string              // cause of the last failure; empty if none since assigned was set or a stream came up
	why    string
}

func (r *reach) meet(p raftstate.ProcessID) {
	if r.named != p {
		r.named, r.cause, r.why = p, "", ""
	}
}

func (r *reach) up(p raftstate.ProcessID) { r.joined, r.cause, r.why = p, "", "" }

// failed records the end of a stream, or a failed attempt to open one.
func (r *reach) failed(p raftstate.ProcessID, wasUp bool, err error) {
	r.joined = raftstate.ProcessID{}
	if p != r.named {
		return
	}
	r.why = brief(err)
	switch {
	case wasUp:
		r.cause = ipc.CauseEnded
	case errors.Is(err, errUnwanted):
		r.cause = ipc.CauseRefused
	case errors.As(err, new(net.Error)), errors.Is(err, context.DeadlineExceeded):
		r.cause = ipc.CauseUnreachable
	default:
		r.cause = ""
	}
}

func (r *reach) facts() []ipc.Fact {
	switch {
	case !r.joined.IsZero():
		return []ipc.Fact{{Kind: ipc.FactStream, Host: r.joined.Host}}
	case !r.named.IsZero():
		return []ipc.Fact{{Kind: ipc.FactNoStream, Host: r.named.Host, Cause: r.cause, Text: r.why}}
	}
	return nil
}

// brief returns the text of err without the local socket address, which would change the status text with every
// attempt.
func brief(err error) string {
	op := (*net.OpError)(nil)
	if !errors.As(err, &op) || op.Source == nil {
		return err.Error()
	}
	shown := *op
	shown.Source = nil
	return strings.Replace(err.Error(), op.Error(), shown.Error(), 1)
}

// facts returns the conditions that explain the guest's protection status. The caller must hold e.mu.
func (e *Engine) facts() []ipc.Fact {
	all := append(e.core.Facts(), e.peer.reach.facts()...)
	now := e.cfg.Now()
	if why := e.peer.slow.resting(now); why != "" && !e.over && e.core.Mode() == "solo" {
		all = append(all, ipc.Fact{Kind: ipc.FactReplicaOff, Host: e.peer.slow.host, Text: why, Until: ipc.At(time.Now().Add(e.peer.slow.until - now))})
	}
	if e.waits() {
		all = append(all, ipc.Fact{Kind: ipc.FactCatchUp, Host: e.peer.reach.joined.Host})
	}
	all = append(all, e.peer.health.facts()...)
	return append(all, e.memory.facts(now)...)
}

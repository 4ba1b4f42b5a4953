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

// errRejected means that the replica's process answered, but rejected the stream.
var errRejected = errors.New("the replica refuses")

// reachability records whether there is a stream to the replica, and why the last attempt failed. A failure is cleared
// when a stream comes up, or when the replica is replaced or removed.
type reachability struct {
	assigned  raftstate.ProcessID // the replica's process, according to the daemon; zero if none
	connected raftstate.ProcessID // the process to which a stream is up
	cause     string              // cause of the last failure; empty if none since assigned was set or a stream came up
	why       string
}

func (r *reachability) setPeer(p raftstate.ProcessID) {
	if r.assigned != p {
		r.assigned, r.cause, r.why = p, "", ""
	}
}

func (r *reachability) up(p raftstate.ProcessID) { r.connected, r.cause, r.why = p, "", "" }

// failed records the end of a stream, or a failed attempt to open one.
func (r *reachability) failed(p raftstate.ProcessID, wasUp bool, err error) {
	r.connected = raftstate.ProcessID{}
	if p != r.assigned {
		return
	}
	r.why = stableErrorText(err)
	switch {
	case wasUp:
		r.cause = ipc.CauseEnded
	case errors.Is(err, errRejected):
		r.cause = ipc.CauseRefused
	case errors.As(err, new(net.Error)), errors.Is(err, context.DeadlineExceeded):
		r.cause = ipc.CauseUnreachable
	default:
		r.cause = ""
	}
}

func (r *reachability) facts() []ipc.Fact {
	switch {
	case !r.connected.IsZero():
		return []ipc.Fact{{Kind: ipc.FactStream, Host: r.connected.Host}}
	case !r.assigned.IsZero():
		return []ipc.Fact{{Kind: ipc.FactNoStream, Host: r.assigned.Host, Cause: r.cause, Text: r.why}}
	}
	return nil
}

// stableErrorText returns the text of err without the local socket address, which would change the status text with every
// attempt.
func stableErrorText(err error) string {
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
	all := append(e.core.Facts(), e.peer.reachability.facts()...)
	now := e.cfg.Now()
	if why := e.peer.lag.backoffReason(now); why != "" && !e.ending && e.core.Mode() == "solo" {
		all = append(all, ipc.Fact{Kind: ipc.FactReplicaOff, Host: e.peer.lag.host, Text: why, Until: ipc.At(time.Now().Add(e.peer.lag.until - now))})
	}
	if e.waitsForReplica() {
		all = append(all, ipc.Fact{Kind: ipc.FactCatchUp, Host: e.peer.reachability.connected.Host})
	}
	all = append(all, e.peer.health.facts()...)
	return append(all, e.memory.facts(now)...)
}

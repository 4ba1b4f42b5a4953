package dataplane

import (
	"context"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/replica/fork"
)

var (
	errExportTimeout = errors.New("it timed out: raise its time limit")
	errForked        = errors.New("the replica is in use by a drill, a snapshot or another export: run the command again when that has finished")
)

// exports holds the process's latest export.
type exports struct{ last atomic.Pointer[export] }

// export is a fork of the disks only.
type export struct {
	*fork.Origin
	status ipc.Export
}

// running returns the running export, or nil.
func (e *exports) running() *export {
	if x := e.last.Load(); x != nil && !x.Dropped() {
		return x
	}
	return nil
}

func (e *exports) stop(why string) {
	if x := e.running(); x != nil {
		x.Drop(errors.New(why))
	}
}

func (e *exports) addStatus(s *ipc.Status) {
	if x := e.running(); x != nil {
		status := x.status
		status.KeptBytes = x.View.KeptBytes()
		s.Export = &status
	}
}

// serveExport serves a point-in-time view of this replica's disks to the reader at the other end of socket, or sends it
// the reason why it can't. It takes ownership of socket.
func (p *process) serveExport(limits *ipc.ForkLimits, socket *os.File) {
	if socket == nil || limits == nil {
		socket.Close()
		p.roles.Refused("the export request lacks its socket or its limits")
		return
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), limits.Time, errExportTimeout)
	now, noMemory := time.Now().UTC(), io.NewSectionReader(nil, 0, 0)
	x := &export{fork.NewOrigin(ctx, socket, noMemory, p.store, limits.BufferBytes), ipc.Export{Since: now, Until: now.Add(limits.Time), RoomBytes: limits.BufferBytes}}
	x.Track()
	if side := p.roles.Side(); side.Forked() {
		x.Drop(errForked)
	} else {
		side.Fork(x.Origin)
		p.exports.last.Store(x)
		p.notifyChange("")
	}
	p.watchers.Go(func() {
		defer cancel()
		why := x.Serve()
		p.events.Note(audit.GuestExport, map[string]any{"reason": why.Error(), "seconds": time.Since(now).Seconds(), "kept_bytes": x.View.KeptBytes()})
		p.notifyChange("")
	})
}

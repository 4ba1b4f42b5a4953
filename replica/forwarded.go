package replica

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// forwardingDelay allows for frames that reached the primary's host before the last epoch arrived here, and were
	// still in its tap or waiting for the stream.
	forwardingDelay = 100 * time.Millisecond
	// maxForwarded limits the frames in a forwardLog.
	maxForwarded = 4096
)

// forwardLog lists the last frames that the primary has forwarded. After a failover its host passes on what else has
// arrived there.
type forwardLog struct {
	ring [maxForwarded]struct {
		id ipc.FrameID
		at time.Duration
	}
	count int
}

func (l *forwardLog) add(f checkpoint.Frame, now time.Duration) {
	e := &l.ring[l.count%maxForwarded]
	e.id, e.at = ipc.IdentifyFrame(f.Data[min(platform.FrameHeaderBytes, len(f.Data)):]), now
	l.count++
}

// Forwarded returns the last frames that the primary has forwarded.
func (i *Image) Forwarded() ipc.Forwarded {
	l := &i.forwarded
	f := ipc.Forwarded{Since: i.Arrived - forwardingDelay}
	if l.count > maxForwarded {
		f.Since = max(f.Since, l.ring[l.count%maxForwarded].at)
	}
	for _, e := range l.ring[:min(l.count, maxForwarded)] {
		if e.at >= f.Since {
			f.Recent = append(f.Recent, e.id)
		} else {
			f.Earlier = append(f.Earlier, e.id)
		}
	}
	return f
}

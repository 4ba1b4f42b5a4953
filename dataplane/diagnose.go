package dataplane

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
)

const (
	diagnoseSamples = 5
	diagnoseTimeout = 2 * time.Second
	diagnoseQueue   = 4

	// crashTimeout is short because the guest's restart waits for it.
	crashTimeout = 500 * time.Millisecond
	// crashLogInterval keeps a crash loop from displacing the rest of the log.
	crashLogInterval = 10 * time.Minute
	crashLogLines    = 32 // in one record: bundles withhold very long ones
)

// diagnostics answers requests for support bundles. It uses only the machine, so it works while the roles, the
// event log or a disk hang.
type diagnostics struct {
	requests  chan ipc.Message
	lastCrash atomic.Pointer[crashReport]
}

type crashReport struct {
	time, logged time.Time
	reason       string
	state        vmm.Diagnostics
}

// enqueue queues a request. It never blocks, because the daemon's next message may be a failover.
func (d *diagnostics) enqueue(m ipc.Message) {
	if m.File == nil {
		return
	}
	select {
	case d.requests <- m:
	default:
		m.File.Close()
	}
}

func (p *process) serveDiagnostics(ctx context.Context) {
	for {
		select {
		case m := <-p.diagnostics.requests:
			p.answerDiagnostics(ctx, m)
		case <-ctx.Done():
			return
		}
	}
}

func (p *process) answerDiagnostics(ctx context.Context, m ipc.Message) {
	defer m.File.Close()
	state := p.machine.Diagnose(ctx, diagnoseSamples, diagnoseTimeout)
	if c := p.diagnostics.lastCrash.Load(); c != nil {
		state = append(state, vmm.DiagnosticSection{Name: "last crash", Lines: []string{c.time.UTC().Format(time.RFC3339), c.reason}})
		for _, s := range c.state {
			s.Name = "last crash: " + s.Name
			state = append(state, s)
		}
	}
	if m.Command.Kind != ipc.CommandDiagnoseGuestData {
		state = state.WithoutGuestData()
	}
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { m.File.Close() })
	fmt.Fprint(m.File, state) // the daemon notices a failure
}

// recordCrash saves the machine's state before a reset or stop destroys it. The log outlives the process, and gets
// no guest data.
func (p *process) recordCrash(reason string) {
	now := time.Now()
	c := &crashReport{time: now, logged: now, reason: reason, state: p.machine.Diagnose(context.Background(), 1, crashTimeout)}
	defer p.diagnostics.lastCrash.Store(c)
	if last := p.diagnostics.lastCrash.Load(); last != nil && now.Sub(last.logged) < crashLogInterval {
		c.logged = last.logged
		return
	}
	for _, s := range c.state.WithoutGuestData() {
		for lines := range slices.Chunk(s.Lines, crashLogLines) {
			p.log.Info("state at the crash: "+s.Name, zap.Strings("diagnostics", lines))
		}
	}
}

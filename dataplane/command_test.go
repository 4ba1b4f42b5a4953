package dataplane

import (
	"context"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/roles"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// hungLog takes nothing before it is closed.
type hungLog chan struct{}

func (l hungLog) Append(context.Context, audit.Event) error { <-l; return audit.ErrClosed }
func (l hungLog) Close() error                              { close(l); return nil }

// noMachine is the machine of a process that only receives commands.
type noMachine struct{ roles.Machine }

func (noMachine) RAM() *memory.RAM { return nil }

// A command whose event can't be written does not delay assignments.
func TestCommandWaitsForTheLogAlone(t *testing.T) {
	p := &process{log: zap.NewNop(), changed: make(chan struct{}, 1), commands: make(chan ipc.Message, 1)}
	p.events = &events{log: hungLog(make(chan struct{})), zap: p.log, term: func() raftstate.Term { return 1 }, queue: make(chan audit.Event, 8), closing: make(chan struct{}), done: make(chan struct{})}
	p.roles.Open(roles.Config{Timeouts: ipc.ProcessTimeouts{Silence: time.Hour}, Machine: noMachine{}, Events: p.events, Changed: p.notifyChange, Log: p.log})
	defer p.roles.Close()
	command := ipc.Message{Command: &ipc.Command{Kind: ipc.CommandSwitchover}}
	ctx, cancel := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() {
		p.runCommands(ctx)
		close(over)
	}()
	for len(p.events.queue) == 0 { // the one at work, the one that waits, and one too many
		p.handleMessage(command)
	}
	cancel()
	if err := p.events.log.Close(); err != nil {
		t.Fatal(err)
	}
	<-over
}

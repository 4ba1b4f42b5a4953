package process

import (
	"errors"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A process gets the file of the newest medium, or the reason why there is none. A message that is superseded while its
// file is being opened is not sent.
func TestProcessGetsTheMedium(t *testing.T) {
	p := &Process{wakeup: make(chan struct{}, 1), exited: make(chan struct{})}
	defer close(p.exited)
	begun, goOn := make(chan struct{}), make(chan struct{})
	open := func(c raftstate.Disc) (*os.File, error) {
		switch c.Medium {
		case "slow":
			close(begun)
			<-goOn
		case "missing":
			return nil, errors.New("no such file")
		}
		return os.Open(os.DevNull)
	}
	next := func() ipc.Message {
		<-p.wakeup
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.commands) != 1 {
			t.Fatalf("%d commands", len(p.commands))
		}
		m := p.commands[0]
		p.commands = nil
		if m.File != nil {
			m.File.Close()
		}
		return m
	}
	p.Insert(t.Context(), raftstate.CDROM{}, open) // the guest has no drive
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "slow"}, open)
	<-begun
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "missing"}, open)
	if m := next(); m.Command.Kind != ipc.CommandMedium || m.Command.Path != "missing" || m.Command.Unavailable != "no such file" || m.File != nil {
		t.Errorf("%+v", m)
	}
	close(goOn)
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "a"}, open)
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "a"}, open)
	if m := next(); m.Command.Path != "a" || m.Command.Unavailable != "" || m.File == nil {
		t.Errorf("%+v", m)
	}
	p.Insert(t.Context(), raftstate.CDROM{Drive: true}, open)
	if m := next(); m.Command.Path != "" || m.Command.Unavailable != "" || m.File != nil {
		t.Errorf("%+v", m)
	}
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Bus: raftstate.BusSATA, Second: raftstate.Disc{Medium: "b"}}, open)
	if m := next(); m.Command.Path != "b" || m.Command.Drive != 1 || m.File == nil {
		t.Errorf("the second drive: %+v", m)
	}
}

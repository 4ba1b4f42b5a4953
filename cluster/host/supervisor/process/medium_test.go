package process

import (
	"errors"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A process gets the file of the newest medium, or hears why there is none. A word that is overtaken while its file is being opened is not sent.
func TestProcessGetsTheMedium(t *testing.T) {
	p := &Process{poke: make(chan struct{}, 1), exited: make(chan struct{})}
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
		<-p.poke
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.orders) != 1 {
			t.Fatalf("%d orders", len(p.orders))
		}
		m := p.orders[0]
		p.orders = nil
		if m.File != nil {
			m.File.Close()
		}
		return m
	}
	p.Insert(t.Context(), raftstate.CDROM{}, open) // the guest has no drive
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "slow"}, open)
	<-begun
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "missing"}, open)
	if m := next(); m.Order.Kind != ipc.OrderMedium || m.Order.Path != "missing" || m.Order.Lacks != "no such file" || m.File != nil {
		t.Errorf("%+v", m)
	}
	close(goOn)
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "a"}, open)
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Medium: "a"}, open)
	if m := next(); m.Order.Path != "a" || m.Order.Lacks != "" || m.File == nil {
		t.Errorf("%+v", m)
	}
	p.Insert(t.Context(), raftstate.CDROM{Drive: true}, open)
	if m := next(); m.Order.Path != "" || m.Order.Lacks != "" || m.File != nil {
		t.Errorf("%+v", m)
	}
	p.Insert(t.Context(), raftstate.CDROM{Drive: true, Bus: raftstate.BusSATA, Second: raftstate.Disc{Medium: "b"}}, open)
	if m := next(); m.Order.Path != "b" || m.Order.Drive != 1 || m.File == nil {
		t.Errorf("the second drive: %+v", m)
	}
}

package metrics

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// TestMain lets the test's binary be a guest's process too: the daemon starts it as one.
func TestMain(m *testing.M) {
	if n := len(os.Args); n >= 3 && os.Args[n-3] == "dataplane" && os.Args[n-2] == "--config" {
		if err := beGuest(os.Args[n-1]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(ipc.ExitFailed)
		}
		return
	}
	os.Exit(m.Run())
}

// guest stands in for a guest's process where there is no KVM. It reports to its daemon what a busy guest's process
// would, and exits with the daemon.
type guest struct {
	cfg  ipc.ProcessConfig
	conn *ipc.Conn

	mu sync.Mutex
	a  raftstate.Assignment
	s  ipc.Status
}

func beGuest(path string) error {
	cfg, err := ipc.ReadProcessConfig(path)
	if err != nil {
		return err
	}
	l, err := net.Listen("unix", cfg.ControlSocket)
	if err != nil {
		return err
	}
	c, err := l.Accept()
	if err != nil {
		return err
	}
	g := &guest{cfg: cfg, conn: ipc.NewConn(c), s: ipc.Status{Guest: cfg.Guest, ProcessID: cfg.ProcessID, Role: ipc.RoleWaiting}}
	if err := g.conn.Send(ipc.Message{Hello: &ipc.Hello{Guest: cfg.Guest, ProcessID: cfg.ProcessID, PID: os.Getpid(), StreamAddress: "127.0.0.1:1"}}); err != nil {
		return err
	}
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			g.work()
		}
	}()
	for {
		m, err := g.conn.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if m.Assignment != nil {
			g.mu.Lock()
			g.a = *m.Assignment
			g.mu.Unlock()
		}
	}
}

// work counts a few checkpoints, and reports them to the daemon.
func (g *guest) work() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.s.Term, g.s.Mode = g.a.Term, string(g.a.Mode)
	if g.a.Runs() && g.a.Primary == g.cfg.ProcessID {
		g.s.Role = ipc.RolePrimary
		g.s.Epochs += 4
		g.s.DirtyBytes += 4 << 20
		g.s.WireBytes += 1 << 20
		g.s.FramesReleased += 10
		g.s.Lockstep = &ipc.Lockstep{State: ipc.InLockstep, Agreed: g.s.FramesReleased}
		g.s.Links = []ipc.Link{{Address: "127.0.0.2:7000", Used: true, State: "good", RTTUs: 120}}
		pause, latency := g.s.Histograms[ipc.HistogramPause], g.s.Histograms[ipc.HistogramLatency]
		pause.Add(300 * time.Microsecond)
		latency.Add(2 * time.Millisecond)
		g.s.Histograms = map[string]ipc.Histogram{ipc.HistogramPause: pause, ipc.HistogramLatency: latency}
		if g.a.CurrentDisk.Host != g.cfg.ProcessID.Host || g.a.CurrentDisk.Term < g.a.PrimaryTerm {
			_ = g.conn.Send(ipc.Message{Proposal: &raftstate.Command{Kind: raftstate.Mark, Guest: g.cfg.Guest, By: g.cfg.ProcessID, Term: g.a.Term, ID: fmt.Sprintf("mark-%d", g.a.Term)}})
		}
	}
	s := g.s
	_ = g.conn.Send(ipc.Message{Status: &s})
}

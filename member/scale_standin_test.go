package member

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// standInEvery is how often a stand-in reports new statistics to its daemon, and repeats a request.
const standInEvery = 2 * time.Second

// standIns returns the command for guests' processes where there are too many for a fake each. A process is then a
// shell that names its configuration and waits for the test's end, and a goroutine of the test acts for it. protected
// is called for guests that are protected.
func standIns(t *testing.T, protected func(guest string)) (commandLine []string) {
	t.Helper()
	pipe := func(name string) *os.File {
		path := filepath.Join(t.TempDir(), name)
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	started, lives := pipe("started"), pipe("lives")
	go func() {
		for lines := bufio.NewScanner(started); lines.Scan(); {
			number, file, _ := strings.Cut(lines.Text(), " ")
			pid, _ := strconv.Atoi(number)
			if cfg, err := ipc.ReadProcessConfig(file); err == nil {
				go (&standIn{cfg: cfg, pid: pid, protected: protected}).run(t.Context())
			}
		}
	}()
	return []string{"/bin/sh", "-c", fmt.Sprintf(`trap "exit 0" TERM; exec <%s; echo "$$ $3" >%s; read -r end`, lives.Name(), started.Name()), "sh"}
}

// standIn brings its guest to protection, and from then on reports as many statistics as a real process. It has no
// stream.
type standIn struct {
	cfg       ipc.ProcessConfig
	pid       int
	protected func(guest string)

	mu     sync.Mutex
	conn   *ipc.Conn
	a      raftstate.Assignment
	peer   ipc.Peer
	epochs uint64
}

func (s *standIn) run(ctx context.Context) {
	l, err := net.Listen("unix", s.cfg.ControlSocket)
	if err != nil {
		return // its host is gone
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		s.serve(ipc.NewConn(c))
	}
}

func (s *standIn) serve(c *ipc.Conn) {
	defer c.Close()
	_ = c.Send(ipc.Message{Hello: &ipc.Hello{Guest: s.cfg.Guest, ProcessID: s.cfg.ProcessID, PID: s.pid, StreamAddress: "127.0.0.1:9"}})
	s.step(func() { s.conn = c })
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		for t := time.Tick(standInEvery); ; {
			select {
			case <-ended:
				return
			case <-t:
				s.step(func() { s.epochs += 40 })
			}
		}
	}()
	for {
		m, err := c.Receive()
		switch {
		case err != nil:
			return
		case m.Assignment != nil:
			s.step(func() { s.a = *m.Assignment })
			if m.Assignment.Mode == raftstate.Protected {
				s.protected(s.cfg.Guest)
			}
		case m.Command != nil && m.Command.Kind == ipc.CommandAbandon: // on a busy machine a third host may begin a replica
			_ = syscall.Kill(s.pid, syscall.SIGTERM)
		case m.Peer != nil:
			s.step(func() { s.peer = *m.Peer })
		}
	}
}

// step applies a change, requests what is then missing, and reports to the daemon.
func (s *standIn) step(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	a, self := s.a, s.cfg.ProcessID
	ask := func(c raftstate.Command) {
		c.Guest, c.By, c.Term, c.ID = a.Guest, self, a.Term, fmt.Sprintf("%s-%x-%d-%x", c.Kind, uint64(self.Incarnation), a.Term, uint64(c.Other.Incarnation))
		_ = s.conn.Send(ipc.Message{Proposal: &c})
	}
	switch {
	case !a.Runs() || a.Primary != self:
	case a.CurrentDisk.Host != self.Host || a.CurrentDisk.Term < a.PrimaryTerm:
		ask(raftstate.Command{Kind: raftstate.Mark})
	case a.Mode == raftstate.Protected && a.IsGone(a.Replica):
		ask(raftstate.Command{Kind: raftstate.GoSolo})
	case a.Mode == raftstate.Solo && !s.peer.ProcessID.IsZero():
		ask(raftstate.Command{Kind: raftstate.Protect, Other: s.peer.ProcessID, Epoch: 40})
	}
	status := s.status()
	_ = s.conn.Send(ipc.Message{Status: &status})
}

func (s *standIn) status() ipc.Status {
	n := s.epochs
	st := ipc.Status{
		Guest: s.cfg.Guest, ProcessID: s.cfg.ProcessID, Role: ipc.RoleWaiting, Term: s.a.Term, Mode: string(s.a.Mode), Facts: []ipc.Fact{},
		Confinement:   "full",
		EpochCaptured: raftstate.Epoch(n), EpochAcked: raftstate.Epoch(n), EpochDurable: raftstate.Epoch(n), Epochs: n,
	}
	switch s.cfg.ProcessID {
	case s.a.Replica:
		st.Role = ipc.RoleReplica
	case s.a.Primary:
		st.Role, st.DirtyPages, st.DirtyBytes, st.WireBytes, st.FramesReleased = ipc.RolePrimary, 50*n, 50*4096*n, 9000*n, 3*n
		st.Links = []ipc.Link{{Address: s.peer.Address, Used: true, State: "good", RTTUs: float64(100 + rand.N(100))}}
		st.TimingsUs = map[string]ipc.Summary{}
		for _, phase := range []string{"stop", "harvest", "copy", "state", "clear", "resume", "pause", "encode", "send", "ack"} {
			us := float64(10000+rand.N(90000)) / 1000
			st.TimingsUs[phase] = ipc.Summary{P50: us, P90: 2 * us, P99: 4 * us, Max: 8 * us, Samples: 1024}
		}
		h := ipc.Histogram{SumUs: float64(200 * n)}
		h.Counts[2] = n
		st.Histograms = map[string]ipc.Histogram{ipc.HistogramPause: h, ipc.HistogramLatency: h}
	}
	return st
}

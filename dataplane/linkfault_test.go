package dataplane

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/lockstep"
)

// linkedPair is two ends of two links on this machine, and a call over either.
type linkedPair struct {
	t           *testing.T
	near, far   *process
	called      keeping
	here, there [2]net.Conn
}

func newLinkedPair(t *testing.T) *linkedPair {
	t.Helper()
	_, id := founded(t)
	l := &linkedPair{t: t, called: make(keeping, 1)}
	for _, p := range []**process{&l.near, &l.far} {
		*p = &process{identity: id}
		var err error
		if (*p).streams, err = listenStreams("127.0.0.1:0", []string{"127.0.0.2:0"}, portrange.Range{}, id, l.called, &(*p).links, zap.NewNop()); err != nil {
			t.Fatal(err)
		}
		(*p).streams.run()
		t.Cleanup((*p).streams.close)
	}
	for i := range l.here {
		l.here[i], l.there[i] = l.call(i)
	}
	return l
}

func (l *linkedPair) route(at int) lockstep.Route {
	return lockstep.Route{ProcessID: raftstate.ProcessID{Host: "a"}, Link: at, Address: l.far.streams.listeners[at].Addr().String()}
}

// call makes a connection over a link.
func (l *linkedPair) call(at int) (here, there net.Conn) {
	l.t.Helper()
	here, err := l.near.dial(l.t.Context(), l.route(at))
	if err != nil {
		l.t.Fatal(err)
	}
	there = <-l.called
	l.t.Cleanup(func() { here.Close(); there.Close() })
	l.talk(here, there)
	l.talk(there, here)
	return here, there
}

func (l *linkedPair) talk(from, to net.Conn) {
	l.t.Helper()
	if _, err := from.Write([]byte("word")); err != nil {
		l.t.Fatal(err)
	}
	if _, err := io.ReadFull(to, make([]byte, 4)); err != nil {
		l.t.Fatal(err)
	}
}

// receivedOn returns how many bytes the kernel has received on a connection, and whether it knows that the connection
// has ended.
func receivedOn(t *testing.T, c net.Conn) (bytes uint64, ended bool) {
	t.Helper()
	var info *unix.TCPInfo
	err := socket.Do(c, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return info.Bytes_received, info.State != unix.BPF_TCP_ESTABLISHED
}

// A link that is cut at one end is silent in both directions, for existing and new connections, and neither side gets
// an error. The other link keeps working. When the fault expires, the link accepts new connections, and those that were
// cut end.
func TestLinkFault(t *testing.T) {
	for name, end := range map[string]func(*linkedPair) (*process, [2]net.Conn, [2]net.Conn){
		"who calls":     func(l *linkedPair) (*process, [2]net.Conn, [2]net.Conn) { return l.near, l.here, l.there },
		"who is called": func(l *linkedPair) (*process, [2]net.Conn, [2]net.Conn) { return l.far, l.there, l.here },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLinkedPair(t)
			p, mine, others := end(l)
			if err := p.links.inject(ipc.LinkFault{Link: 0, Kind: ipc.LinkCut, Seconds: 600}); err != nil {
				t.Fatal(err)
			}
			before := [2]uint64{}
			before[0], _ = receivedOn(t, mine[0])
			before[1], _ = receivedOn(t, others[0])
			for _, c := range []net.Conn{mine[0], others[0]} {
				if _, err := c.Write([]byte("into the void")); err != nil {
					t.Errorf("a side gets an error: %v", err)
				}
			}
			if n, ended := receivedOn(t, mine[0]); n != before[0] || ended {
				t.Errorf("the end that is cut has received %d bytes; its end: %v", n-before[0], ended)
			}
			mine[0].Close()
			if _, err := mine[0].Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
				t.Errorf("read after closing: %v", err)
			}
			l.talk(mine[1], others[1]) // whatever was sent before has arrived by now
			l.talk(others[1], mine[1])
			if n, ended := receivedOn(t, others[0]); n != before[1] || ended {
				t.Errorf("the other end has received %d bytes; the connection's end: %v", n-before[1], ended)
			}
			soon, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if _, err := l.near.dial(soon, l.route(0)); !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, lockstep.ErrBlackhole) {
				t.Errorf("a call over the cut link: %v", err)
			}
			l.call(1)

			if err := p.links.inject(ipc.LinkFault{Link: ipc.AllLinks, Kind: ipc.LinkCut, Seconds: 1e-9}); err != nil {
				t.Fatal(err)
			}
			for i := range others { // both were cut by one of the two
				if _, err := others[i].Read(make([]byte, 1)); err == nil {
					t.Errorf("link %d: data arrived after all", i)
				}
			}
			l.call(0)
			l.call(1)
			if p.links.fault != nil {
				t.Error("the fault is not over")
			}
		})
	}
}

// An invalid command neither ends nor starts a fault.
func TestLinkFaultRefused(t *testing.T) {
	l := newLinkedPair(t)
	if err := l.near.links.inject(ipc.LinkFault{Link: 2, Kind: ipc.LinkCut, Seconds: 1}); err == nil {
		t.Error("a third link of two has failed")
	}
	l.talk(l.here[0], l.there[0])
}

package dataplane

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"syscall"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/lockstep"
)

// keeping keeps what was called.
type keeping chan net.Conn

func (k keeping) Serve(conn net.Conn, _ string) { k <- conn }

// segment is the largest segment that a connection sends.
func segment(t *testing.T, c net.Conn) int {
	t.Helper()
	raw, err := c.(*tls.Conn).NetConn().(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var info *unix.TCPInfo
	if e := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }); e != nil || err != nil {
		t.Fatal(e, err)
	}
	return int(info.Snd_mss)
}

// A process is there on all its links, also on one whose address comes later; where full packets vanish small ones are sent, both ways.
func TestSeveralLinks(t *testing.T) {
	_, id := founded(t)
	called := make(keeping, 1)
	s, err := listenStreams("127.0.0.1:0", []string{"127.0.0.2:0", "192.0.2.77:0"}, portrange.Range{}, id, called, new(linkSockets), zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	defer s.close()
	p := &process{identity: id, streams: s}
	if host, port, _ := net.SplitHostPort(p.extraStreamAddresses()[1]); host != "192.0.2.77" || port == "0" {
		t.Errorf("listens on %s", p.extraStreamAddresses())
	}
	var sizes []int
	for _, small := range []bool{false, true} {
		for _, address := range []string{p.streamAddress(), p.extraStreamAddresses()[0]} {
			c, err := p.dial(t.Context(), lockstep.Route{ProcessID: raftstate.ProcessID{Host: "a"}, Address: address, Small: small})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			there := <-called
			defer there.Close()
			sizes = append(sizes, segment(t, c), segment(t, there))
		}
	}
	if slices.Min(sizes[:4]) <= smallSegment || slices.Max(sizes[4:]) > smallSegment {
		t.Errorf("segments of %v bytes, the second half small", sizes)
	}
}

// A connection that is established but stays silent is distinguished from one that can't be established.
func TestMute(t *testing.T) {
	_, id := founded(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &process{identity: id}
	r := lockstep.Route{ProcessID: raftstate.ProcessID{Host: "a"}, Address: l.Addr().String()}
	if _, err := p.dial(t.Context(), r); !errors.Is(err, lockstep.ErrBlackhole) {
		t.Errorf("a mute connection: %v", err)
	}
	l.Close()
	if _, err := p.dial(t.Context(), r); err == nil || errors.Is(err, lockstep.ErrBlackhole) {
		t.Errorf("no connection: %v", err)
	}
}

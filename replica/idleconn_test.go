package replica

import (
	"io"
	"net"
	"testing"
	"time"
)

// silent has the Side serve a connection of host a on which nothing is sent.
func (r *rig) silent() (here, there net.Conn) {
	here, there = net.Pipe()
	r.t.Cleanup(func() { here.Close() })
	r.side.mu.Lock()
	before := r.side.conns
	r.side.mu.Unlock()
	go r.side.Serve(there, "a")
	for end := time.Now().Add(bound); time.Now().Before(end); time.Sleep(time.Millisecond) {
		r.side.mu.Lock()
		x := r.side.sessions[before+1]
		waits := x != nil && x.awaitingFirst
		r.side.mu.Unlock()
		if waits {
			return here, there
		}
	}
	r.t.Fatal("the connection is not served")
	return nil, nil
}

func anyone(net.Conn) bool { return true }

// A connection on which nothing has been sent can be used for an outgoing call, once.
func TestSpare(t *testing.T) {
	r := newRig(t)
	if c := r.side.TakeIdleConn("a", anyone); c != nil {
		t.Error("there is a connection although none was made")
	}
	here, there := r.silent()
	if c := r.side.TakeIdleConn("b", anyone); c != nil {
		t.Error("it is given for another host")
	}
	if c := r.side.TakeIdleConn("a", func(net.Conn) bool { return false }); c != nil {
		t.Error("it is given to whom it does not suit")
	}
	if c := r.side.TakeIdleConn("a", anyone); c != there {
		t.Fatalf("got %v", c)
	}
	if c := r.side.TakeIdleConn("a", anyone); c != nil {
		t.Error("it is given twice")
	}
	go there.Write([]byte("hello"))
	got := make([]byte, 5)
	if _, err := io.ReadFull(here, got); err != nil || string(got) != "hello" {
		t.Errorf("the host receives %q (%v)", got, err)
	}
	go here.Write([]byte("there"))
	if _, err := io.ReadFull(there, got); err != nil || string(got) != "there" {
		t.Errorf("this side receives %q (%v)", got, err)
	}
}

// A host that has begun to speak keeps its connection for itself.
func TestNoSpareOfWhoSpeaks(t *testing.T) {
	r := newRig(t)
	here, _ := r.silent()
	if _, err := here.Write([]byte{1}); err != nil { // part of a message
		t.Fatal(err)
	}
	if c := r.side.TakeIdleConn("a", anyone); c != nil {
		t.Error("half a message is lost")
	}
	_ = here.SetDeadline(time.Now().Add(bound))
	if _, err := here.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the connection goes on: %v", err)
	}
}

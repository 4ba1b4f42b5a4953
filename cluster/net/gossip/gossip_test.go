package gossip

import (
	"bytes"
	"fmt"
	"net"
	"testing"
	"time"

	"go.uber.org/zap"
)

// opened counts the lists that tests have opened.
var opened int

func open(t *testing.T, name string, key []byte, changed func(Member)) *List {
	t.Helper()
	opened++
	// On its own address, so that between the probe and Open nothing else takes the port, not even an outgoing
	// connection.
	probe, err := net.Listen("tcp", fmt.Sprintf("127.90.0.%d:0", opened%250+1))
	if err != nil {
		t.Fatal(err)
	}
	address := probe.Addr().String()
	probe.Close()
	l, err := Open(Options{Name: name, Address: address, Key: key, Meta: Meta{Role: "host", ClusterAddress: "x:1", Cluster: "c"}, Changed: changed, Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func wait(t *testing.T, events <-chan Member, name string, s State) Member {
	t.Helper()
	deadline := time.After(60 * time.Second)
	for {
		select {
		case m := <-events:
			if m.Name == name && m.State == s {
				return m
			}
		case <-deadline:
			t.Fatalf("timed out: %s is not seen %s", name, s)
		}
	}
}

func TestMembersSeeEachOther(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	events := make(chan Member, 100)
	a := open(t, "a", key, func(m Member) { events <- m })
	defer a.Close()
	b := open(t, "b", key, nil)
	if err := b.Join([]string{a.o.Address, b.o.Address}); err != nil {
		t.Fatal(err)
	}
	if m := wait(t, events, "b", Alive); m.Meta.Role != "host" || m.Address != b.o.Address {
		t.Errorf("b is seen as %+v", m)
	}
	if a.State("b") != Alive || a.State("c") != Unknown {
		t.Errorf("a sees %+v", a.Members())
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	wait(t, events, "b", Left)

	// Another key is another cluster.
	c := open(t, "c", bytes.Repeat([]byte{8}, 32), nil)
	defer c.Close()
	if err := c.Join([]string{a.o.Address}); err == nil {
		t.Error("an unauthenticated node was let in")
	}
	if a.State("c") != Unknown {
		t.Error("an unauthenticated node is visible")
	}
}

// Members change their key one after the other, and reach each other at each step. Afterwards the old key is useless.
func TestAChangeOfKey(t *testing.T) {
	old, key := bytes.Repeat([]byte{7}, 32), bytes.Repeat([]byte{8}, 32)
	events := make(chan Member, 100)
	a, b := open(t, "a", old, func(m Member) { events <- m }), open(t, "b", old, nil)
	defer a.Close()
	defer b.Close()
	if err := b.Join([]string{a.o.Address}); err != nil {
		t.Fatal(err)
	}
	wait(t, events, "b", Alive)
	for i, step := range []func() error{
		func() error { return a.AddKey(key) }, func() error { return b.AddKey(key) },
		func() error { return b.UseKey(key) }, func() error { return a.UseKey(key) },
		b.DropOtherKeys, a.DropOtherKeys,
	} {
		if err := step(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		for _, pair := range [][2]*List{{a, b}, {b, a}} { // a whole exchange over TCP, which is encrypted as the packets are
			if err := pair[0].Join([]string{pair[1].o.Address}); err != nil {
				t.Errorf("after step %d %s does not reach %s: %v", i, pair[0].o.Name, pair[1].o.Name, err)
			}
		}
	}
	if !a.IsOnlyKey(key) || !b.IsOnlyKey(key) || a.HasKey(old) {
		t.Error("the old key counts still")
	}
	c := open(t, "c", old, nil)
	defer c.Close()
	if err := c.Join([]string{a.o.Address}); err == nil || a.State("c") != Unknown {
		t.Errorf("who has the old key alone is let in: %v", err)
	}
}

func TestAddressInUse(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	a := open(t, "a", key, nil)
	defer a.Close()
	if _, err := Open(Options{Name: "b", Address: a.o.Address, Key: key, Log: zap.NewNop()}); err == nil || !bytes.Contains([]byte(err.Error()), []byte("in use")) {
		t.Errorf("%v", err)
	}
}

// Unauthenticated clients that connect and send nothing keep no member out.
func TestUnauthenticatedClientsStopNothing(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	events := make(chan Member, 100)
	a, b := open(t, "a", key, func(m Member) { events <- m }), open(t, "b", key, nil)
	defer a.Close()
	defer b.Close()
	for range 3 * maxInboundConns {
		c, err := net.Dial("tcp", a.o.Address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if err := b.Join([]string{a.o.Address}); err != nil {
		t.Error(err)
	}
	wait(t, events, "b", Alive)
}

func TestLinkWorksIfAnyMemberAnswers(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	events := make(chan Member, 100)
	a := open(t, "a", key, func(m Member) { events <- m })
	defer a.Close()
	others := map[string]*List{}
	for _, name := range []string{"b", "w"} {
		others[name] = open(t, name, key, nil)
		if err := others[name].Join([]string{a.o.Address}); err != nil {
			t.Fatal(err)
		}
		wait(t, events, name, Alive)
	}
	_ = others["b"].list.Shutdown() // without a goodbye
	for deadline := time.Now().Add(time.Minute); !a.LinkWorks(); {
		if time.Now().After(deadline) {
			t.Fatal("timed out: the link fails its test although w answers")
		}
	}
	_ = others["w"].list.Shutdown()
	if a.LinkWorks() {
		t.Error("the link passes its test although no member answers")
	}
}

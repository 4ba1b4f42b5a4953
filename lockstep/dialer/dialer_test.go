package dialer

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var testPeer = ipc.Peer{ProcessID: raftstate.ProcessID{Host: "b", Incarnation: 1}, Address: "b:1", ExtraAddresses: []string{"b:2"}}

// network has a peer that sends back whatever it gets. fail makes calls over a link fail.
type network struct {
	sync.Mutex
	fail  map[string]error
	small map[string]bool // the newest call over this link was to use small packets
	skew  time.Duration
}

func (n *network) now() time.Duration {
	n.Lock()
	defer n.Unlock()
	return time.Duration(time.Now().UnixNano()) + n.skew
}

func (n *network) dial(_ context.Context, r Route) (net.Conn, error) {
	n.Lock()
	defer n.Unlock()
	n.small[r.Address] = r.Small
	if err := n.fail[r.Address]; err != nil && (!errors.Is(err, ErrBlackhole) || !r.Small) {
		return nil, err
	}
	here, there := net.Pipe()
	go io.Copy(there, there)
	return here, nil
}

func start(t *testing.T, p ipc.Peer) (*Dialer, *network, *sync.Mutex) {
	n, lock := &network{fail: map[string]error{}, small: map[string]bool{}}, &sync.Mutex{}
	ctx, cancel := context.WithCancel(t.Context())
	c := New(ctx, Config{Self: raftstate.ProcessID{Host: "a", Incarnation: 1}, Dial: n.dial, Heartbeat: 25 * time.Millisecond, Silence: 100 * time.Millisecond, Now: n.now, Lock: lock})
	lock.Lock()
	c.SetPeer(p)
	lock.Unlock()
	t.Cleanup(func() { cancel(); c.Wait() })
	return c, n, lock
}

// run is the pulse of a guest's process.
func run(c *Dialer, n *network, lock *sync.Mutex, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(25 * time.Millisecond) {
		lock.Lock()
		c.Watch(n.now())
		lock.Unlock()
	}
}

func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n, lock := start(t, testPeer)
		call := func() *Call {
			t.Helper()
			k, err := c.Call(t.Context(), testPeer)
			if err != nil {
				t.Fatal(err)
			}
			return k
		}
		n.fail["b:1"] = errors.New("connection refused")
		if _, err := c.Call(t.Context(), testPeer); err == nil {
			t.Error("a call over a link that is down succeeds")
		}
		second := call()
		if second.Link != 1 {
			t.Errorf("after a failed call link %d is taken", second.Link)
		}
		lock.Lock()
		c.Keep(second)
		lock.Unlock()
		clear(n.fail)
		kept, fresh := call(), call()
		if kept != second || fresh == second {
			t.Error("a connection that was kept is taken once")
		}
		other := testPeer
		other.ProcessID.Incarnation++
		if _, err := c.Call(t.Context(), other); err == nil {
			t.Error("another process is called")
		}
		second.Conn.Close()
		fresh.Conn.Close()
	})
}

// Probes find out which link works, and which only with small packets.
func TestProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n, lock := start(t, testPeer)
		n.fail["b:1"], n.fail["b:2"] = ErrBlackhole, errors.New("no route to host")
		run(c, n, lock, 5*time.Second)
		lock.Lock()
		s := c.States(n.now())
		lock.Unlock()
		if s[0].State != "narrow" || s[0].Detail != MTUAdvice || s[1].State != "down" || s[1].Detail != "no route to host" {
			t.Errorf("%+v", s)
		}
		if !n.small["b:1"] {
			t.Error("full packets are sent where they vanish")
		}
		n.Lock()
		clear(n.fail)
		n.Unlock()
		run(c, n, lock, 10*time.Minute)
		lock.Lock()
		s = c.States(n.now())
		lock.Unlock()
		if s[0].State != "good" || s[1].State != "good" {
			t.Errorf("when both links work again: %+v", s)
		}
	})
}

// A call that took too long implies nothing about its link if this process stalled meanwhile.
func TestAStallImpliesNothingAboutACall(t *testing.T) {
	for stall, small := range map[time.Duration]bool{0: true, 8 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			one := ipc.Peer{ProcessID: testPeer.ProcessID, Address: testPeer.Address}
			c, n, lock := start(t, one)
			run(c, n, lock, time.Second)
			mute := func(context.Context, Route) (net.Conn, error) {
				n.Lock()
				n.skew += stall
				n.Unlock()
				return nil, ErrBlackhole
			}
			c.cfg.Dial = mute
			if _, err := c.Call(t.Context(), one); !errors.Is(err, ErrBlackhole) {
				t.Fatal(err)
			}
			if got := c.Links().Small(0, n.now()); got != small {
				t.Errorf("after a stall of %v small packets are used: %t", stall, got)
			}
		})
	}
}

// The first call to the new peer of a switchover takes the connection that the peer has made, on the link on which it has made it. Later ones
// take none: what is left of a switchover that was given up may be on the very link that has failed.
func TestOnlyTheFirstCallTakesWhatThePeerHasMade(t *testing.T) {
	c, _, lock := start(t, testPeer)
	var made [2]net.Conn
	for i := range made {
		made[i], _ = net.Pipe()
	}
	left := made[:]
	c.cfg.Ready = func(raftstate.ProcessID) (conn net.Conn, link int) {
		conn, left = left[0], left[1:]
		return conn, 1
	}
	lock.Lock()
	c.Expect(testPeer.ProcessID)
	lock.Unlock()
	for i := range made {
		k, err := c.Call(t.Context(), testPeer)
		if err != nil {
			t.Fatal(err)
		}
		first := i == 0
		if (k.Conn == made[i]) != first || first && k.Link != 1 {
			t.Errorf("call %d is on link %d, on a connection made by the peer: %v", i+1, k.Link, k.Conn == made[i])
		}
		k.Conn.Close()
	}
}

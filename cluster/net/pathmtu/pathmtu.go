// Package pathmtu finds ways to other members that take small packets only, and sends the daemon's calls in packets that pass.
//
// Such a way has a smaller MTU somewhere than the interfaces at its ends, and a filter drops the ICMP messages that would say so. Gossip gets
// through and calls the other member alive. A certificate does not, and the member does not answer. So a way is tested as soon as a member that
// is alive is silent.
//
// Who calls whom. The daemon makes one Paths. Its connections are made by Dial, and calls without an answer are reported to Silent. What Troubles
// returns becomes an alarm.
package pathmtu

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/net/linkspeed"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

const (
	// testAgain is the pause between two tests of the way to a silent member, narrowStays that before a narrow way is tested again.
	testAgain   = time.Minute
	narrowStays = 5 * time.Minute
	// narrowTold is how long a way that no test could look at since is told of: the member may be gone, or elsewhere.
	narrowTold = 3 * narrowStays
	// callTime limits one call with packets of one size, testTime a whole test.
	callTime = 1500 * time.Millisecond
	testTime = time.Minute
	// borderSure is how many times in a row the largest size that passes has to be the same. A slow member answers only now and then.
	borderSure = 4
	// IP and TCP add these bytes to a segment.
	tcp4Headers, tcp6Headers = 40, 60
	// usualMTU is assumed for an interface whose MTU is unknown.
	usualMTU = 1500
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Identity *pki.Identity
	Address  string // the daemon's own
	Log      *zap.Logger
	Records  *eventqueue.Recorder
	Tasks    *taskgroup.Group
	// Alive reports whether gossip sees a member alive.
	Alive func(member string) bool
}

// Paths are the ways to other members.
type Paths struct {
	p Deps

	mu     sync.Mutex
	narrow map[string]narrow    // ways that take small packets only, by the member's IP address
	tested map[string]time.Time // when the last test began, by the same
}

type narrow struct {
	member       string
	address      string
	mtu, segment int
	full         int // the MTU of this machine's interface
	seen         time.Time
}

// New makes a Paths on which all sizes pass, as far as is known.
func New(p Deps) *Paths {
	return &Paths{p: p, narrow: map[string]narrow{}, tested: map[string]time.Time{}}
}

// begin reports whether a way should be tested now.
func (w *Paths) begin(ip string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.tested[ip]) < testAgain {
		return false
	}
	w.tested[ip] = now
	return true
}

// found takes the result of a test. Without an MTU the way takes all sizes.
func (w *Paths) found(ip string, n narrow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.mtu == 0 {
		delete(w.narrow, ip)
		return
	}
	n.seen = time.Now()
	w.narrow[ip] = n
}

// Dial makes a TCP connection in packets that pass.
func (w *Paths) Dial(ctx context.Context, address string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(address)
	w.mu.Lock()
	segment := w.narrow[ip].segment
	w.mu.Unlock()
	return rpc.DialSmall(ctx, address, segment)
}

// Troubles says which ways are narrow and what to do. It has old results tested again, because somebody may have mended the way.
func (w *Paths) Troubles() (seen []alarms.Trouble) {
	for _, n := range w.due(time.Now()) {
		w.Silent(n.member, n.address)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for ip, n := range w.narrow {
		if time.Since(n.seen) >= narrowTold {
			continue // calls still go there in small packets: the member may come back
		}
		seen = append(seen, alarms.Trouble{Code: alarms.WayNarrow, Subject: "way to " + ip, Text: fmt.Sprintf("packets larger than %d bytes are dropped on the path to %s (%s), but the local interface sends up to %d: "+
			"find the switch, tunnel or interface with an MTU of %d, or set that MTU at both ends", n.mtu, n.member, ip, n.full, n.mtu)})
	}
	return seen
}

// due returns the narrow ways whose last test is some time ago.
func (w *Paths) due(now time.Time) (all []narrow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ip, n := range w.narrow {
		if now.Sub(w.tested[ip]) >= narrowStays {
			all = append(all, n)
		}
	}
	return all
}

// Silent notes that a member has not answered in time, and may test the way there. It does not block.
func (w *Paths) Silent(member, address string) {
	ip, _, err := net.SplitHostPort(address)
	if err != nil || !w.p.Alive(member) || !w.begin(ip, time.Now()) {
		return
	}
	w.p.Tasks.Begin(func() { w.test(member, address, ip) })
}

// isBorder reports whether packets of a size pass each time and larger ones never do.
func isBorder(mtu int, passes func(size int) error) bool {
	for range borderSure {
		if passes(mtu) != nil || passes(mtu+1) == nil {
			return false
		}
	}
	return true
}

// test finds the largest packets that pass to a member and back.
func (w *Paths) test(member, address, ip string) {
	ctx, cancel := context.WithTimeout(w.p.Tasks.Context(), testTime)
	defer cancel()
	own, _, _ := net.SplitHostPort(w.p.Address)
	full, headers := usualMTU, tcp4Headers
	if ends, err := inventory.Ends([]string{own}); err == nil && ends[0].MTU != 0 {
		full = ends[0].MTU
	}
	if strings.Contains(ip, ":") {
		headers = tcp6Headers
	}
	passes := func(size int) error {
		ctx, cancel := context.WithTimeout(ctx, callTime)
		defer cancel()
		c := rpc.NewClient(w.p.Identity)
		defer c.Close()
		c.DialVia = func(ctx context.Context, address string) (net.Conn, error) {
			return rpc.DialSmall(ctx, address, size-headers)
		}
		var answer json.RawMessage
		// The certificates fill packets both ways. The request, which nobody reads, fills larger ones.
		return c.Call(ctx, rpc.At(member, address), "host", strings.Repeat("-", 4*size), &answer)
	}
	mtu, err := linkspeed.Largest(ctx, full, 1, passes)
	if err != nil || mtu < full && !isBorder(mtu, passes) {
		return // small packets get no answer either, or the member is slow: the way is not the reason
	}
	n := narrow{member: member, address: address, mtu: mtu, segment: mtu - headers, full: full}
	if mtu >= full {
		n = narrow{}
	}
	w.found(ip, n)
	if n.mtu != 0 {
		w.p.Log.Warn("a way takes small packets only", zap.String("member", member), zap.Int("mtu", mtu))
		w.p.Records.Note(audit.Fault, "", 0, map[string]any{"what": "a way takes small packets only", "member": member, "mtu": mtu, "interface_mtu": full})
	}
}

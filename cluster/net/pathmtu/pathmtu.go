// Package pathmtu detects path MTU black holes between members, and limits the daemon's TCP segments to a size that
// passes.
//
// Such a "narrow" path has a hop with a smaller MTU than its endpoints, and a filter drops the ICMP messages that would
// report it. Gossip's small packets pass, so the member appears alive, but a TLS certificate does not, so calls time
// out. A path is therefore tested as soon as a live member fails to respond.
//
// The daemon creates one Paths, connects through Dial, and reports timeouts to Silent. The result of Faults becomes
// alarms.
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
	// retestInterval is the minimum time between tests of the path to a silent member. A narrow path is retested after
	// narrowRetestInterval.
	retestInterval       = time.Minute
	narrowRetestInterval = 5 * time.Minute
	// narrowReportTTL is how long a narrow path is reported without a test confirming it. The member may have gone or
	// moved.
	narrowReportTTL = 3 * narrowRetestInterval
	// callTimeout limits one call with one packet size, and testTimeout a whole test.
	callTimeout = 1500 * time.Millisecond
	testTimeout = time.Minute
	// boundaryChecks is how many times in a row the MTU must be confirmed, because a slow member responds only
	// intermittently.
	boundaryChecks = 4
	// Sizes of the IP and TCP headers.
	tcp4Headers, tcp6Headers = 40, 60
	// defaultMTU is assumed for an interface whose MTU is unknown.
	defaultMTU = 1500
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

// Paths tracks the network paths to other members.
type Paths struct {
	p Deps

	mu     sync.Mutex
	narrow map[string]narrow    // paths with a reduced MTU, by the member's IP address
	tested map[string]time.Time // start of the last test, by IP address
}

type narrow struct {
	member       string
	address      string
	mtu, segment int
	full         int // the MTU of this machine's interface
	seen         time.Time
}

// New returns a Paths with no known narrow path.
func New(p Deps) *Paths {
	return &Paths{p: p, narrow: map[string]narrow{}, tested: map[string]time.Time{}}
}

// beginTest reports whether a path is due for a test, and if so records its start.
func (w *Paths) beginTest(ip string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.tested[ip]) < retestInterval {
		return false
	}
	w.tested[ip] = now
	return true
}

// setResult stores the result of a test. An mtu of 0 means that all sizes pass.
func (w *Paths) setResult(ip string, n narrow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.mtu == 0 {
		delete(w.narrow, ip)
		return
	}
	n.seen = time.Now()
	w.narrow[ip] = n
}

// Dial opens a TCP connection whose segments fit the path.
func (w *Paths) Dial(ctx context.Context, address string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(address)
	w.mu.Lock()
	segment := w.narrow[ip].segment
	w.mu.Unlock()
	return rpc.DialMSS(ctx, address, segment)
}

// Faults returns a fault for each narrow path. It also retests old results, because the path may have been repaired.
func (w *Paths) Faults() (seen []alarms.Fault) {
	for _, n := range w.due(time.Now()) {
		w.Silent(n.member, n.address)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for ip, n := range w.narrow {
		if time.Since(n.seen) >= narrowReportTTL {
			continue // keep using small packets: the member may come back
		}
		seen = append(seen, alarms.Fault{Code: alarms.PathMTU, Subject: "way to " + ip, Text: fmt.Sprintf("packets larger than %d bytes are dropped on the path to %s (%s), but the local interface sends up to %d: "+
			"find the switch, tunnel or interface with an MTU of %d, or set that MTU at both ends", n.mtu, n.member, ip, n.full, n.mtu)})
	}
	return seen
}

// due returns the narrow paths that are due for a retest.
func (w *Paths) due(now time.Time) (all []narrow) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ip, n := range w.narrow {
		if now.Sub(w.tested[ip]) >= narrowRetestInterval {
			all = append(all, n)
		}
	}
	return all
}

// Silent records that a member has timed out, and may start a test of its path. It does not block.
func (w *Paths) Silent(member, address string) {
	ip, _, err := net.SplitHostPort(address)
	if err != nil || !w.p.Alive(member) || !w.beginTest(ip, time.Now()) {
		return
	}
	w.p.Tasks.Go(func() { w.test(member, address, ip) })
}

// isBoundary reports whether packets of size mtu always pass and larger ones never do.
func isBoundary(mtu int, passes func(size int) error) bool {
	for range boundaryChecks {
		if passes(mtu) != nil || passes(mtu+1) == nil {
			return false
		}
	}
	return true
}

// test finds the largest packets that pass to a member and back.
func (w *Paths) test(member, address, ip string) {
	ctx, cancel := context.WithTimeout(w.p.Tasks.Context(), testTimeout)
	defer cancel()
	own, _, _ := net.SplitHostPort(w.p.Address)
	full, headers := defaultMTU, tcp4Headers
	if ends, err := inventory.Endpoints([]string{own}); err == nil && ends[0].MTU != 0 {
		full = ends[0].MTU
	}
	if strings.Contains(ip, ":") {
		headers = tcp6Headers
	}
	passes := func(size int) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		c := rpc.NewClient(w.p.Identity)
		defer c.Close()
		c.DialVia = func(ctx context.Context, address string) (net.Conn, error) {
			return rpc.DialMSS(ctx, address, size-headers)
		}
		var answer json.RawMessage
		// The certificates produce full packets in both directions. The request, which is ignored, covers larger sizes.
		return c.Call(ctx, rpc.At(member, address), "host", strings.Repeat("-", 4*size), &answer)
	}
	mtu, err := linkspeed.LargestPacket(ctx, full, 1, passes)
	if err != nil || mtu < full && !isBoundary(mtu, passes) {
		return // small packets fail too, or the member is slow: the path is not the cause
	}
	n := narrow{member: member, address: address, mtu: mtu, segment: mtu - headers, full: full}
	if mtu >= full {
		n = narrow{}
	}
	w.setResult(ip, n)
	if n.mtu != 0 {
		w.p.Log.Warn("a way takes small packets only", zap.String("member", member), zap.Int("mtu", mtu))
		w.p.Records.Note(audit.Fault, "", 0, map[string]any{"what": "a way takes small packets only", "member": member, "mtu": mtu, "interface_mtu": full})
	}
}

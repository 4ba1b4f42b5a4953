package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/durable"
)

// A member that was removed or revoked, or given up by a recovery, may have been off at the time. Nothing in its own log says so, and
// together with others of the kind, or by an operator's order, it could begin the cluster a second time. So every member tells it: its
// certificate still opens the port for calls, and the only answer there is that it is out. The connection shows who says that. It keeps the
// word beside its log, which counts no more, and takes part in nothing from then on.

// ErrOutcast says that the cluster goes on without this member.
var ErrOutcast = errors.New("this machine is no longer a member of its cluster")

const (
	codeGivenUp = "given_up" // until level 2: the only one that all members obey
	outcastFile = "given-up" // in the directory of the log
	// standingTimeout is how long a member that starts waits for somebody who says that it is out.
	standingTimeout = 500 * time.Millisecond
	// Until level 2: refusedFor is how long a member has to refuse a certificate before that is taken for a word.
	refusedFor = 5 * time.Second
)

// fate is what a member is told whose certificate counts no more; nil: it counts.
func (r *roster) fate(p pki.Peer) error {
	told := &rpc.RPCError{Status: http.StatusForbidden, Code: codeGivenUp, Serial: p.Serial}
	_, member := r.Members[p.Name]
	switch {
	case r.gaveUp(p.Serial):
		told.Message = "an operator recovered the cluster without " + p.Name
	case !r.isRevoked(p.Serial):
		return nil
	case member:
		// Connections that were made before a renewal may show the old certificate still. Until level 2: a member can't tell that from
		// its own end, and does not know this code.
		told.Code = rpc.CodeRevoked
		told.Message = "this certificate of " + p.Name + " was revoked, and another machine has replaced it"
	default:
		told.Message = p.Name + " was removed or revoked by an operator"
	}
	return told
}

// Heard passes on the error of a call to another member, and takes note where it says that this one is out. A member that has not begun yet
// has no node, and nothing to take note with.
func (n *Node) Heard(from string, err error) error {
	if err == nil || n == nil {
		return err
	}
	if refusedByOld(err) && !n.refused.again(n.o.Identity.Serial(), time.Now()) {
		return err
	}
	if why := Told(n.o.Identity, from, err); why != nil {
		n.castOut(why)
	}
	return err
}

func (n *Node) castOut(why error) {
	n.outcast.Do(func() { n.o.Outcast(Remember(n.o.Dir, why)) })
}

// lookAtOwnFate: the entry that takes a member out may still have reached its own log.
func (n *Node) lookAtOwnFate() {
	self := n.Self()
	n.fsm.mu.RLock()
	fate := n.fsm.roster.fate(pki.Peer{Name: self.Name, Role: self.Role, Serial: n.o.Identity.Serial()})
	n.fsm.mu.RUnlock()
	if fate != nil {
		n.castOut(fmt.Errorf("%w: its own log says that %w", ErrOutcast, fate))
	}
}

// Remember keeps an ErrOutcast beside the log in dir, which is void, for a start when nobody is there to say it again.
func Remember(dir string, was error) error {
	path := filepath.Join(dir, outcastFile)
	if err := errors.Join(durable.MkdirAll(dir, 0o700), durable.WriteFile(path, []byte(was.Error()+"\n"), 0o600)); err != nil {
		return errors.Join(was, fmt.Errorf("record the removal: %w", err))
	}
	return was
}

// Told is the ErrOutcast that another member has answered a call of this one with; nil: it is no such word, or about a certificate that
// this machine has replaced.
func Told(self *pki.Identity, from string, err error) error {
	if refusedByOld(err) {
		return fmt.Errorf("%w: %s refuses its certificate as revoked", ErrOutcast, whose(from))
	}
	var e *rpc.RPCError
	if !errors.As(err, &e) || e.Code != codeGivenUp && e.Code != rpc.CodeRevoked || e.Serial != "" && e.Serial != self.Serial() {
		return nil
	}
	return fmt.Errorf("%w: %s reports that %s", ErrOutcast, whose(from), e.Message)
}

func whose(at string) string {
	name, address := rpc.Split(at)
	if name == "" {
		return "the member at " + address
	}
	return name
}

// Until level 2: refusedByOld says whether a member has refused this one's certificate as revoked. It ends the TLS connection then, with an
// alert that it gives for nothing else. Only after the handshake an alert is that member's: before, any stranger can send one.
func refusedByOld(err error) bool {
	var remote *net.OpError
	return !errors.Is(err, rpc.ErrNotSent) && errors.As(err, &remote) && remote.Op == "remote error" && remote.Err.Error() == "tls: bad certificate"
}

// Until level 2: refusals are those alerts. A certificate that was replaced just now may have been shown last.
type refusals struct {
	mu     sync.Mutex
	serial string
	since  time.Time
}

// again says that a certificate has been refused for long enough to be revoked.
func (r *refusals) again(serial string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.serial != serial {
		r.serial, r.since = serial, now
	}
	return now.Sub(r.since) >= refusedFor
}

// Outcast is what somebody has told the member whose log lies in dir, if that was that it is out: an error that wraps ErrOutcast. nil: nobody
// has. Any other error says that it can't be found out.
func Outcast(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, outcastFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check whether this machine is still a member: %w", err)
	}
	return &outcast{strings.TrimSpace(string(text))}
}

// outcast is an ErrOutcast that was written down, with its text.
type outcast struct{ text string }

func (o *outcast) Error() string        { return o.text }
func (o *outcast) Is(target error) bool { return target == ErrOutcast }

// standing asks the members that this one knows of whether it is out. Who does not answer soon says nothing.
func (n *Node) standing() error {
	if err := Outcast(n.o.Dir); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), standingTimeout)
	defer cancel()
	var wg sync.WaitGroup
	answers := make(chan error, len(n.o.Seeds))
	for _, s := range n.o.Seeds {
		at := rpc.At(s.Name, s.ClusterAddress)
		wg.Go(func() {
			var st Status
			answers <- Told(n.o.Identity, at, n.o.Client.Ask(ctx, at, "raft", struct{}{}, &st))
		})
	}
	wg.Wait()
	close(answers)
	for err := range answers {
		if err != nil {
			return Remember(n.o.Dir, err)
		}
	}
	return nil
}

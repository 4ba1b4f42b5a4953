package consensus

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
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

// A member may have been offline when it was removed, revoked, or dropped by a recovery. Its own log then has no record
// of that, and it could form a second cluster, together with other such members or at an operator's request. So every
// member informs it: its certificate is still accepted for RPC connections, but every call is answered with the removal
// notice. The connection authenticates the sender. The removed member stores the notice next to its log, which is now
// void, and no longer takes part in the cluster.

// ErrRemoved means that this member was removed from the cluster, or its certificate was revoked.
var ErrRemoved = errors.New("this machine is no longer a member of its cluster")

const (
	codeGivenUp = "given_up"
	removalFile = "given-up" // in the log's directory
	// removalCheckTimeout is how long a starting member waits for a removal notice from its peers.
	removalCheckTimeout = 500 * time.Millisecond
)

// checkCertificate returns the error to send to a peer that was removed or whose certificate was revoked, or nil if the
// certificate is valid.
func (r *membership) checkCertificate(p pki.Peer) error {
	notice := &rpc.RPCError{Status: http.StatusForbidden, Code: codeGivenUp, Serial: p.Serial}
	_, member := r.Members[p.Name]
	switch {
	case r.isAbandoned(p.Serial):
		notice.Message = "an operator recovered the cluster without " + p.Name
	case !r.isRevoked(p.Serial):
		return nil
	case member:
		// Connections opened before a renewal may still present the old certificate.
		notice.Code = rpc.CodeRevoked
		notice.Message = "this certificate of " + p.Name + " was revoked, and another machine has replaced it"
	default:
		notice.Message = p.Name + " was removed or revoked by an operator"
	}
	return notice
}

// ObserveError returns err, the result of a call to another member, unchanged. If err is a removal notice for this
// member, ObserveError also acts on it. n may be nil if the member has not started yet; nothing is recorded then.
func (n *Node) ObserveError(from string, err error) error {
	if err == nil || n == nil {
		return err
	}
	if why := RemovalNotice(n.o.Identity, from, err); why != nil {
		n.markRemoved(why)
	}
	return err
}

func (n *Node) markRemoved(why error) {
	n.removal.Do(func() { n.o.Removed(RecordRemoval(n.o.Dir, why)) })
}

// checkOwnCertificate checks the local state for this member's removal, because that entry may have reached its own log.
func (n *Node) checkOwnCertificate() {
	self := n.Self()
	n.fsm.mu.RLock()
	notice := n.fsm.membership.checkCertificate(pki.Peer{Name: self.Name, Role: self.Role, Serial: n.o.Identity.Serial()})
	n.fsm.mu.RUnlock()
	if notice != nil {
		n.markRemoved(fmt.Errorf("%w: its own log shows that %w", ErrRemoved, notice))
	}
}

// RecordRemoval stores an ErrRemoved next to the now void log in dir, so that a later start knows of the removal even if no
// peer is reachable.
func RecordRemoval(dir string, cause error) error {
	path := filepath.Join(dir, removalFile)
	if err := errors.Join(durable.MkdirAll(dir, 0o700), durable.WriteFile(path, []byte(cause.Error()+"\n"), 0o600)); err != nil {
		return errors.Join(cause, fmt.Errorf("record the removal: %w", err))
	}
	return cause
}

// RemovalNotice returns an error that wraps ErrRemoved if err, the result of a call to another member, is a removal
// notice. It returns nil for other errors, and for a notice about a certificate that this member has since replaced.
func RemovalNotice(self *pki.Identity, from string, err error) error {
	var e *rpc.RPCError
	if !errors.As(err, &e) || e.Code != codeGivenUp && e.Code != rpc.CodeRevoked || e.Serial != "" && e.Serial != self.Serial() {
		return nil
	}
	return fmt.Errorf("%w: %s reports that %s", ErrRemoved, describePeer(from), e.Message)
}

func describePeer(at string) string {
	name, address := rpc.Split(at)
	if name == "" {
		return "the member at " + address
	}
	return name
}

// StoredRemoval returns an error that wraps ErrRemoved if a removal notice is stored in the log directory dir, and nil if
// there is none. Any other error means that the check failed.
func StoredRemoval(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, removalFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check whether this machine is still a member: %w", err)
	}
	return &removalError{strings.TrimSpace(string(text))}
}

// removalError is a stored ErrRemoved, with its original text.
type removalError struct{ text string }

func (o *removalError) Error() string        { return o.text }
func (o *removalError) Is(target error) bool { return target == ErrRemoved }

// checkMembership asks the seeds whether this member was removed. Seeds that do not respond within removalCheckTimeout
// are ignored.
func (n *Node) checkMembership() error {
	if err := StoredRemoval(n.o.Dir); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), removalCheckTimeout)
	defer cancel()
	var wg sync.WaitGroup
	answers := make(chan error, len(n.o.Seeds))
	for _, s := range n.o.Seeds {
		at := rpc.At(s.Name, s.ClusterAddress)
		wg.Go(func() {
			var st Status
			answers <- RemovalNotice(n.o.Identity, at, n.o.Client.Query(ctx, at, "raft", struct{}{}, &st))
		})
	}
	wg.Wait()
	close(answers)
	for err := range answers {
		if err != nil {
			return RecordRemoval(n.o.Dir, err)
		}
	}
	return nil
}

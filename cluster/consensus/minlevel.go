package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/internal/release"
)

const (
	// MinLevel is the lowest level of a running member that this binary works with: that of the previous release.
	// A member that is down may still be registered below it, and then keeps the cluster's level there.
	MinLevel = 5
	// minLevelTimeout limits the wait for members that are registered below MinLevel.
	minLevelTimeout = 2 * time.Second
)

// ErrPeerTooOld means that another member is running a version below MinLevel.
var ErrPeerTooOld = errors.New("this version cannot run alongside older members")

// checkPeerLevels returns an error that wraps ErrPeerTooOld if a member is running a version below MinLevel. The
// membership table must be current. It is not proof by itself: after all members were upgraded while they were down,
// it lists their old levels until they have registered again.
func (n *Node) checkPeerLevels(ctx context.Context) error {
	members := n.Members()
	old := make([]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.Level >= MinLevel || m.Name == n.o.Self.Name {
			continue
		}
		wg.Go(func() {
			// An empty State comes from a member that is still starting, and does not report its level.
			if s, err := n.fetchStatus(ctx, "raft", string(m.raftAddress()), minLevelTimeout); err == nil && s.State != "" && s.Level < MinLevel {
				old[i] = fmt.Sprintf("%s (version %s)", m.Name, release.Name(m.Version))
			}
		})
	}
	wg.Wait()
	if old = slices.DeleteFunc(old, func(s string) bool { return s == "" }); len(old) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s. Upgrade all members to %s first, or stop the older daemons", ErrPeerTooOld, strings.Join(old, ", "), release.Latest().Number)
}

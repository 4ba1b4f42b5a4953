package users

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Known reports whether the cluster has a user of that name.
func (s *Users) Known(name string) bool {
	_, known := s.user(name)
	return known
}

// ListSession registers a new session in Raft, and keeps only the user's newest sessions, up to most. If registration
// fails, CommitPending retries it.
func (s *Users) ListSession(ctx context.Context, g sessions.Grant, most int) error {
	if level, _ := s.node.Level(); level < expiryLevel {
		return nil // sessions cannot be registered at this level; it will expire
	}
	if err := s.node.ReplicateSession(ctx, g); err != nil {
		s.pending.add(g, false)
		return err
	}
	return s.node.LimitSessions(ctx, g.User, most)
}

// maxPendingSessions bounds the sessions that await registration. Any others are queued when they are next used.
const maxPendingSessions = 256

// pendingSessions holds the changes that could not be committed for lack of a quorum: new sessions, and those that
// their users have ended on this member.
type pendingSessions struct {
	mu  sync.Mutex
	all map[string]pendingSession // by id
}

type pendingSession struct {
	sessions.Grant
	ended bool
}

func (l *pendingSessions) add(g sessions.Grant, ended bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all == nil {
		l.all = map[string]pendingSession{}
	}
	if was, there := l.all[g.ID]; there || len(l.all) < maxPendingSessions {
		l.all[g.ID] = pendingSession{g, ended || was.ended}
	}
}

func (l *pendingSessions) ended(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[id].ended
}

func (l *pendingSessions) list() []pendingSession {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.all))
}

// markCommitted removes a committed session, unless it was ended meanwhile.
func (l *pendingSessions) markCommitted(s pendingSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all[s.ID].ended == s.ended {
		delete(l.all, s.ID)
	}
}

// EndLocally ends a session on this member now, and on the others once there is a quorum.
func (s *Users) EndLocally(g sessions.Grant) {
	s.pending.add(g, true)
	s.node.NotifyPermissionsReduced()
}

// CommitPending commits the sessions that started or ended while there was no quorum. The active ones can then be
// listed and ended like any other. A session that may have been ended meanwhile is treated as ended.
func (s *Users) CommitPending(ctx context.Context) error {
	for _, l := range s.pending.list() {
		commit := s.node.ReplicateLateSession
		if l.ended {
			commit = func(ctx context.Context, g sessions.Grant) error {
				return s.node.EndSession(ctx, g, auth.UserPrefix+g.User)
			}
		}
		if err := commit(ctx, l.Grant); err != nil && !errors.Is(err, errdefs.ErrRefused) {
			return err
		}
		s.pending.markCommitted(l)
	}
	return nil
}

// Sessions returns the active sessions. One that started without a quorum appears shortly after the quorum returns.
func (s *Users) Sessions() []sessions.Grant { return s.node.Sessions() }

// SessionsOf returns a user's sessions, or only the one with the given id. It returns an error if there is none.
func (s *Users) SessionsOf(user, id string) (all []sessions.Grant, err error) {
	for _, g := range s.node.Sessions() {
		if g.User == user && (id == "" || g.ID == id) {
			all = append(all, g)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: user %q has no such session", errdefs.ErrRefused, user)
	}
	return all, nil
}

// EndSessions ends one of a user's sessions, or all if id is "", and returns those that it ended.
func (s *Users) EndSessions(ctx context.Context, user, id, operator string) ([]sessions.Grant, error) {
	all, err := s.SessionsOf(user, id)
	if id == "" { // including those that are not registered yet
		if err := s.node.EndUnreplicatedSessions(ctx, operations.Name(operator)); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	for i, g := range all {
		if err := s.operators.Record(ctx, operator, "", "end a session", map[string]any{"name": g.User, "session": g.ID}); err != nil {
			return all[:i], err
		}
		if err := s.node.EndSession(ctx, g, operations.Name(operator)); err != nil {
			return all[:i], err
		}
	}
	return all, nil
}

// endAll ends a user's sessions among all and those that await registration, except one. Those that can't be ended now
// end here at once, and elsewhere when there is a quorum.
func (s *Users) endAll(ctx context.Context, all []sessions.Grant, user, except, operator string) {
	for _, l := range s.pending.list() {
		all = append(all, l.Grant)
	}
	for _, g := range all {
		if g.User == user && g.ID != except && s.node.EndSession(ctx, g, operations.Name(operator)) != nil {
			s.EndLocally(g)
		}
	}
}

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

// Known reports that the cluster has a user of that name.
func (s *Users) Known(name string) bool {
	_, known := s.user(name)
	return known
}

// ListSession has all members know of a new session. Of a user's sessions only the newest ones go on. Where that fails, TellLate does it later.
func (s *Users) ListSession(ctx context.Context, g sessions.Grant, most int) error {
	if level, _ := s.node.Level(); level < lifeLevel {
		return nil // it can't be listed yet, and ends by itself
	}
	if err := s.node.ListSession(ctx, g); err != nil {
		s.late.add(g, false)
		return err
	}
	return s.node.KeepNewest(ctx, g.User, most)
}

// lateMost bounds the sessions that the other members are still to be told of. Others are told of once they are used again.
const lateMost = 256

// late is what not all members know of, as there was no majority: sessions that began, and those that their users have ended here.
type late struct {
	mu  sync.Mutex
	all map[string]lateSession // by id
}

type lateSession struct {
	sessions.Grant
	ended bool
}

func (l *late) add(g sessions.Grant, ended bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all == nil {
		l.all = map[string]lateSession{}
	}
	if was, there := l.all[g.ID]; there || len(l.all) < lateMost {
		l.all[g.ID] = lateSession{g, ended || was.ended}
	}
}

func (l *late) ended(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[id].ended
}

func (l *late) list() []lateSession {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.all))
}

// told forgets a session of which all members know now, unless it was ended meanwhile.
func (l *late) told(s lateSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all[s.ID].ended == s.ended {
		delete(l.all, s.ID)
	}
}

// EndLate ends a session here, and everywhere else as soon as there is a majority.
func (s *Users) EndLate(g sessions.Grant) {
	s.late.add(g, true)
	s.node.NotifyPermissionsReduced()
}

// TellLate has all members know of the sessions that began or ended while there was no majority, as soon as there is one. From then on those that
// go on can be seen and ended like others. One that may have been ended meanwhile is over.
func (s *Users) TellLate(ctx context.Context) error {
	for _, l := range s.late.list() {
		tell := s.node.ListLate
		if l.ended {
			tell = func(ctx context.Context, g sessions.Grant) error {
				return s.node.EndSession(ctx, g, auth.UserPrefix+g.User)
			}
		}
		if err := tell(ctx, l.Grant); err != nil && !errors.Is(err, errdefs.ErrRefused) {
			return err
		}
		s.late.told(l)
	}
	return nil
}

// Sessions are those that go on. One that began while there was no majority is there a moment after there is one.
func (s *Users) Sessions() []sessions.Grant { return s.node.Sessions() }

// SessionsOf are the sessions of a user, or the one that has an id. There is at least one, or an error.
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

// EndSessions ends one session, or all of a user's. It tells which.
func (s *Users) EndSessions(ctx context.Context, user, id, operator string) ([]sessions.Grant, error) {
	all, err := s.SessionsOf(user, id)
	if id == "" { // those that nobody knows of yet as well
		if err := s.node.EndUnlisted(ctx, operations.Name(operator)); err != nil {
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

// endOtherSessions ends all sessions of a user but one. Those that can't be ended now end here at once, and elsewhere when there is a quorum.
func (s *Users) endOtherSessions(ctx context.Context, user, except, operator string) {
	all, _ := s.SessionsOf(user, "") // there may be none
	for _, l := range s.late.list() {
		all = append(all, l.Grant)
	}
	for _, g := range all {
		if g.User == user && g.ID != except && s.node.EndSession(ctx, g, operations.Name(operator)) != nil {
			s.EndLate(g)
		}
	}
}

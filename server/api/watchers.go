package api

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Some responses stream for as long as the client reads: open pages, consoles, long lists. They are cancelled when
// their user loses access. An operation that has started is completed, because its user was allowed to start it.

// minRecheckInterval is the minimum time between rechecks, because a user can create and end many sessions.
const minRecheckInterval = 200 * time.Millisecond

// watchers tracks the GET requests in progress.
type watchers struct {
	mu  sync.Mutex
	all map[*watcher]struct{}
}

type watcher struct {
	token string // token or session
	role  auth.Role
	end   context.CancelFunc
}

// add makes a GET request end when its user's credential or role changes.
func (w *watchers) add(r *http.Request, who credential) (_ *http.Request, leave func()) {
	if r.Method != http.MethodGet {
		return r, func() {}
	}
	ctx, end := context.WithCancel(r.Context())
	entry := &watcher{who.text, who.user.Role, end}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[*watcher]struct{}{}
	}
	w.all[entry] = struct{}{}
	return r.WithContext(ctx), func() {
		end()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all, entry)
	}
}

// recheck cancels the requests whose credential no longer has its role. roleOf returns a credential's current role, or
// "".
func (w *watchers) recheck(roleOf func(shown string) auth.Role) {
	by := map[string][]*watcher{}
	w.mu.Lock()
	for one := range w.all {
		by[one.token] = append(by[one.token], one)
	}
	w.mu.Unlock()
	for shown, all := range by {
		role := roleOf(shown)
		for _, one := range all {
			if one.role != role {
				one.end()
			}
		}
	}
}

// role returns the role of a token or session, or "" if it is invalid.
func (g *guard) role(shown string) auth.Role {
	_, u, err := g.authenticate(shown)
	if err != nil {
		return ""
	}
	return u.Role
}

// endWatchers rechecks whenever permissions are reduced, until the server is closed.
func (g *guard) endWatchers(ended <-chan struct{}) {
	for {
		change := g.permissionsReduced()
		g.watchers.recheck(g.role)
		select {
		case <-time.After(minRecheckInterval):
		case <-ended:
			return
		}
		select {
		case <-change:
		case <-ended:
			return
		}
	}
}

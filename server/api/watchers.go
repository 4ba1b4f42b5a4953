package api

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Some answers go on for as long as somebody looks: open pages, consoles, long lists. They end when whoever looks may not any more. An order that
// has begun is carried out: its user was allowed to give it.

// watchersRest is the least time between two looks at who may still look: a user can begin and end many sessions.
const watchersRest = 200 * time.Millisecond

// watchers are the requests under way that only look.
type watchers struct {
	mu  sync.Mutex
	all map[*watcher]struct{}
}

type watcher struct {
	shown string // token or session
	role  auth.Role
	end   context.CancelFunc
}

// add has a request end with what its user may do.
func (w *watchers) add(r *http.Request, who shown) (_ *http.Request, leave func()) {
	if r.Method != http.MethodGet {
		return r, func() {}
	}
	ctx, end := context.WithCancel(r.Context())
	me := &watcher{who.text, who.user.Role, end}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = map[*watcher]struct{}{}
	}
	w.all[me] = struct{}{}
	return r.WithContext(ctx), func() {
		end()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.all, me)
	}
}

// look ends the requests of those who may not look any more. may finds the role of whoever shows something, or none.
func (w *watchers) look(may func(shown string) auth.Role) {
	by := map[string][]*watcher{}
	w.mu.Lock()
	for one := range w.all {
		by[one.shown] = append(by[one.shown], one)
	}
	w.mu.Unlock()
	for shown, all := range by {
		role := may(shown)
		for _, one := range all {
			if one.role != role {
				one.end()
			}
		}
	}
}

// role is that of whoever shows something; "": nobody's.
func (g *guard) role(shown string) auth.Role {
	_, u, err := g.known(shown)
	if err != nil {
		return ""
	}
	return u.Role
}

// endWatchers looks whenever somebody may do less than before, until the server has ended.
func (g *guard) endWatchers(ended <-chan struct{}) {
	for {
		change := g.fewer()
		g.watchers.look(g.role)
		select {
		case <-time.After(watchersRest):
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

package api

import (
	"context"
	"net/http"
	"sync"

	"github.com/pollux-ha/pollux/cluster/alarms/alarmrules"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/overview"
)

// view is how the cluster is at one moment, and the same as the API says it. Nothing is hidden in it: what leaves the process for a user has to pass
// visible first.
type view struct {
	*overview.View
	status *console.ClusterStatus
}

// shared keeps the last view that pages share, as the API says it: there may be thousands of guests in it.
type shared struct {
	mu   sync.Mutex
	last view
}

// now is a view that is at most a second old.
func (s *Server) now(ctx context.Context) (view, error) {
	v, err := s.latest(ctx)
	if err != nil {
		return view{}, err
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	if s.shared.last.View != v {
		s.shared.last = s.told(v)
	}
	return s.shared.last, nil
}

// Changes is closed as soon as a guest has changed its state or its host, or a member has fallen silent or answers again.
func (s *Server) Changes() <-chan struct{} { return s.overview.Changes() }

// viewFor is what an answer to r tells of. Pages that are open ask each second, and for several things at once: they share a view. So do programs
// that ask whether there is something new. All others get one of their own: they may have given an order just before.
func (s *Server) viewFor(r *http.Request) (view, error) {
	if ofPage(r) || r.Header.Get(ifNoneMatch) != "" {
		return s.now(r.Context())
	}
	return s.told(s.overview.Look(s.hosts(r))), nil
}

// ofPage says that a page asks, by Ask.
func ofPage(r *http.Request) bool {
	_, inside := r.Context().Value(insideKey{}).(auth.User)
	return inside
}

// hosts asks all members. A page looks again in a moment, and does not wait for one that is silent.
func (s *Server) hosts(r *http.Request) map[string]peers.HostInfo {
	if ofPage(r) {
		return s.d.Reports().Soon(r.Context())
	}
	return s.d.Reports().All(r.Context(), askTimeout)
}

// told is a view as the API says it.
func (s *Server) told(v *overview.View) view {
	status := s.asStatus(v.ClusterView)
	status.Alarms, status.Troubles = sentences(v.Alarms), sentences(alarmrules.Hosts(v.Hosts))
	status.Sentence, status.AtRisk = v.Readiness.Sentence, v.Readiness.AtRisk
	if f := v.Forecast; f != nil {
		status.Forecast = &console.Forecast{Sentence: f.Sentence, Enough: f.Enough, Buy: f.Buy}
	}
	return view{v, status}
}

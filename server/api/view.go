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

// view is the cluster's state at one point in time, with its API form. It is not redacted: anything sent to a user must
// pass through visible.
type view struct {
	*overview.View
	status *console.ClusterStatus
}

// viewCache holds the last shared view, because converting it is costly with thousands of guests.
type viewCache struct {
	mu   sync.Mutex
	last view
}

// now returns a view that is at most a second old.
func (s *Server) now(ctx context.Context) (view, error) {
	v, err := s.latest(ctx)
	if err != nil {
		return view{}, err
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	if s.shared.last.View != v {
		s.shared.last = s.newView(v)
	}
	return s.shared.last, nil
}

// Changes returns a channel that is closed when a guest changes state or host, or a member stops or resumes responding.
func (s *Server) Changes() <-chan struct{} { return s.overview.Changes() }

// viewFor returns the view for a response to r. Open pages, which make several requests every second, and conditional
// requests share a cached view. Other callers get a fresh one, because they may just have changed something.
func (s *Server) viewFor(r *http.Request) (view, error) {
	if isFromPage(r) || r.Header.Get(ifNoneMatch) != "" {
		return s.now(r.Context())
	}
	return s.newView(s.overview.BuildView(s.hosts(r))), nil
}

// isFromPage reports whether a user's request was made in-process, by Ask.
func isFromPage(r *http.Request) bool {
	_, inside := r.Context().Value(inProcessKey{}).(auth.User)
	return inside
}

// hosts queries all members. A page does not wait for unresponsive ones, because it refreshes soon.
func (s *Server) hosts(r *http.Request) map[string]peers.HostInfo {
	if isFromPage(r) {
		return s.d.Reports().AllQuick(r.Context())
	}
	return s.d.Reports().All(r.Context(), reportTimeout)
}

// newView adds the API form to a view.
func (s *Server) newView(v *overview.View) view {
	status := s.asStatus(v.ClusterView)
	status.Alarms, status.Troubles = alarmLines(v.Alarms), alarmLines(alarmrules.Hosts(v.Hosts))
	status.Sentence, status.AtRisk = v.Readiness.Sentence, v.Readiness.AtRisk
	if f := v.Forecast; f != nil {
		status.Forecast = &console.Forecast{Sentence: f.Sentence, Enough: f.Enough, Buy: f.Buy}
	}
	return view{v, status}
}

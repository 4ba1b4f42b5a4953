package api

import (
	"net/http"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const maxSeriesMinutes = timeseries.MonthSeconds / 60

// lastMinutes returns the period that a request asks for.
func lastMinutes(r *http.Request, fallback time.Duration) (time.Duration, error) {
	text := r.URL.Query().Get("minutes")
	if text == "" {
		return fallback, nil
	}
	minutes, err := strconv.Atoi(text)
	if err != nil || minutes < 1 || minutes > maxSeriesMinutes {
		return 0, console.Errorf(console.CodeInvalid, "minutes=%s: specify a whole number from 1 to %d", text, maxSeriesMinutes)
	}
	return time.Duration(minutes) * time.Minute, nil
}

func (s *Server) series(r *http.Request) (any, error) {
	a, err := s.d.Node().Find(r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	last, err := lastMinutes(r, time.Hour)
	if err != nil {
		return nil, err
	}
	return asSeries(s.d.Series().OfGuest(r.Context(), a, last)), nil
}

func (s *Server) hostSeries(r *http.Request) (any, error) {
	name := r.PathValue("name")
	if err := s.checkIsHost(name); err != nil {
		return nil, err
	}
	last, err := lastMinutes(r, time.Hour)
	if err != nil {
		return nil, err
	}
	return asSeries(s.d.Series().OfHost(r.Context(), name, last)), nil
}

// checkIsHost returns an error unless name is a host.
func (s *Server) checkIsHost(name string) error {
	switch m, ok := s.d.Node().Member(name); {
	case !ok:
		return errdefs.NoMember(name)
	case m.Role != pki.RoleHost:
		return console.Errorf(console.CodeInvalid, "%s is a witness: it runs no guests, and its load is not kept", name)
	}
	return nil
}

func (s *Server) load(r *http.Request) (any, error) {
	host := r.URL.Query().Get("host")
	if host != "" {
		if err := s.checkIsHost(host); err != nil {
			return nil, err
		}
	}
	last, err := lastMinutes(r, 0)
	if err != nil {
		return nil, err
	}
	load := s.d.Load(r.Context(), host, last)
	out := &console.Load{Hosts: []console.HostLoad{}, Guests: []console.GuestLoad{}}
	for _, h := range load.Hosts {
		out.Hosts = append(out.Hosts, console.HostLoad{Name: h.Name, KnownSeconds: h.Seconds, Values: h.Values})
	}
	for _, g := range load.Guests {
		out.Guests = append(out.Guests, console.GuestLoad{Name: g.Name, Hosts: g.Hosts, Replicas: g.Replicas, Cores: g.Cores, KnownSeconds: g.Seconds, Values: g.Values})
	}
	return out, nil
}

func asSeries(from timeseries.Series) *console.Series {
	out := &console.Series{From: time.Unix(from.From, 0).UTC(), StepSeconds: from.StepSeconds, Values: map[string][]*float64{}}
	for name, values := range from.Values {
		known := make([]*float64, len(values))
		for i := range values {
			if values[i] >= 0 {
				known[i] = &values[i]
			}
		}
		out.Values[name] = known
	}
	return out
}

package preflight

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/net/linkspeed"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/connlimit"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// measureTimeout limits the measurement of a link. The other host listens for that long.
	measureTimeout = time.Minute
	// maxMeasurements limits concurrent measurements.
	maxMeasurements = 16
	// maxUnauthenticatedConns limits the connections that have not presented a certificate yet.
	maxUnauthenticatedConns = 8
	handshakeTimeout        = 5 * time.Second
	// defaultMTU is assumed for an interface whose MTU is unknown.
	defaultMTU = 1500
)

type measureRequest struct {
	Link  int        `json:"link"`
	Offer *portOffer `json:"offer,omitempty"` // nil from an earlier version
}

type measureResponse struct {
	Address string `json:"address"` // where the host listens
	MTU     int    `json:"mtu"`     // of its interface; 0 if unknown
	// Tried is the result for the request's offer, and Offer the host's own. Both are nil from an earlier version.
	Tried *hostinfo.PortTest `json:"tried,omitempty"`
	Offer *portOffer         `json:"offer,omitempty"`
}

// CheckLink returns an error if a link can't be measured.
func (s *Preflight) CheckLink(host string, link int) error {
	switch {
	case s.deps.Role != pki.RoleHost:
		return fmt.Errorf("%w: a witness has no replication links", errdefs.ErrRefused)
	case host == s.deps.Config.Name:
		return fmt.Errorf("%w: %s is this host", errdefs.ErrRefused, host)
	case link < 0 || link >= len(s.deps.Config.ReplicationAddresses):
		return fmt.Errorf("%w: link %d not found: %s has %d, numbered from 0", errdefs.ErrRefused, link, s.deps.Config.Name, len(s.deps.Config.ReplicationAddresses))
	}
	return nil
}

// MeasureLink measures a link from this host to another.
func (s *Preflight) MeasureLink(ctx context.Context, host string, link int) (hostinfo.LinkGauge, error) {
	g := hostinfo.LinkGauge{Link: link}
	if err := s.CheckLink(host, link); err != nil {
		return g, err
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	g.From = s.deps.Config.ReplicationAddresses[link]
	offer, release := s.offerPorts(g.From)
	var there measureResponse
	err := s.ask(ctx, host, "gauge", measureRequest{link, offer}, &there)
	release()
	if err != nil {
		return g, err
	}
	if there.Tried != nil && there.Offer != nil {
		g.Ports = []hostinfo.PortTest{*there.Tried, there.Offer.try(ctx)}
	}
	g.To, _, _ = net.SplitHostPort(there.Address)
	g.MTU = there.MTU
	if mtu := interfaceMTU(g.From); mtu > 0 && (g.MTU == 0 || mtu < g.MTU) {
		g.MTU = mtu
	}
	if g.MTU == 0 {
		g.MTU = defaultMTU
	}
	by := ""
	r, err := linkspeed.Measure(ctx, g.MTU, func(ctx context.Context, segment int) (net.Conn, error) {
		c, err := s.dial(ctx, host, there.Address, segment)
		if err == nil {
			by, _, _ = net.SplitHostPort(c.LocalAddr().String())
		}
		return c, err
	})
	if by != g.From {
		g.By = by
	}
	g.RoundTrip, g.PacketBytes, g.OutBytes, g.InBytes = inventory.Summarize(r.RoundTrips), r.Packet, r.Out, r.In
	if err != nil {
		g.Problem = err.Error()
	}
	return g, nil
}

func interfaceMTU(address string) int {
	ends, err := inventory.Endpoints([]string{address})
	if err != nil {
		return 0
	}
	return ends[0].MTU
}

func (s *Preflight) dial(ctx context.Context, host, address string, segment int) (net.Conn, error) {
	c, err := rpc.DialMSS(ctx, address, segment)
	if err != nil {
		return nil, err
	}
	t := tls.Client(c, s.deps.Identity.ClientConfig(host, pki.ALPNGauge))
	if err := t.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return t, nil
}

// Listen handles another host's request to measure a link, by listening on it.
func (s *Preflight) Listen(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	var q measureRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	refuse := func(format string, a ...any) (any, error) {
		return nil, &rpc.RPCError{Status: http.StatusConflict, Code: "refused", Message: fmt.Sprintf(format, a...)}
	}
	if q.Link < 0 || q.Link >= len(s.deps.Config.ReplicationAddresses) {
		return refuse("%s has %d replication links, but %s has more: give both the same number of replication_addresses, in the same order", s.deps.Config.Name, len(s.deps.Config.ReplicationAddresses), from.Name)
	}
	if s.open.Add(1) > maxMeasurements {
		s.open.Add(-1)
		return refuse("%s is already measuring %d links: try again in a minute", s.deps.Config.Name, maxMeasurements)
	}
	address := s.deps.Config.ReplicationAddresses[q.Link]
	r := measureResponse{MTU: interfaceMTU(address)}
	if q.Offer != nil {
		r.Tried = new(q.Offer.try(ctx))
	}
	offer, release := s.offerPorts(address) // first, so that it gets the ends of the range
	l, err := s.deps.Config.Ports().Listen(net.ListenConfig{}, address)
	if err != nil {
		release()
		s.open.Add(-1)
		return refuse("%s can't listen on its link %d: %v", s.deps.Config.Name, q.Link, err)
	}
	if !s.deps.Tasks.Go(func() { s.serve(l, from.Name); release() }) {
		release()
		s.open.Add(-1)
		l.Close()
		return nil, errdefs.ErrStopping
	}
	r.Address, r.Offer = l.Addr().String(), offer
	return r, nil
}

// serve accepts measurement connections from host only, for at most measureTimeout.
func (s *Preflight) serve(l net.Listener, host string) {
	defer s.open.Add(-1)
	ctx, cancel := context.WithTimeout(s.deps.Tasks.Context(), measureTimeout)
	defer cancel()
	limiter := connlimit.New(maxUnauthenticatedConns)
	stop := context.AfterFunc(ctx, func() {
		l.Close()
		limiter.Close()
	})
	defer stop()
	config := s.deps.Identity.ServerConfig(pki.ALPNGauge)
	limiter.Receive(l, func(err error) { s.deps.Log.Warn("accept a link measurement connection", zap.Error(err)) }, func(c net.Conn, leave func()) {
		if !s.deps.Tasks.Go(func() {
			if s.serveConn(ctx, tls.Server(c, config), host, leave) {
				cancel()
			}
		}) {
			leave()
			c.Close()
		}
	})
}

// serveConn serves a connection. It reports whether the measurement is complete.
func (s *Preflight) serveConn(ctx context.Context, c *tls.Conn, host string, leave func()) (over bool) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.NetConn().Close() })()
	handshakeCtx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	err := c.HandshakeContext(handshakeCtx)
	cancel()
	leave()
	if err == nil {
		var peer pki.Peer
		if peer, err = pki.PeerOf(c.ConnectionState()); err == nil && peer.Name != host {
			err = fmt.Errorf("%s measures this link, not %s", host, peer.Name)
		}
	}
	if err == nil {
		over, err = linkspeed.Serve(c)
	}
	if err != nil {
		s.deps.Log.Debug("link measurement connection", zap.Stringer("from", c.RemoteAddr()), zap.Error(err))
	}
	return over
}

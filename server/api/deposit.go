package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const depositPath = "/api/v1/deposit/"

// deposit wraps a handler for requests from another site. Site tokens are valid only for these endpoints, and user
// tokens are not valid for them.
func (s *Server) deposit(answer func(*http.Request, *site.Site) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		v, outside := console.Origin(r.Context()).(console.Visitor)
		token, shown := bearer(r)
		if !outside || !shown {
			return nil, console.Errorf(console.CodeUnauthorized, "authentication required: send a site token to api_address as Authorization: Bearer TOKEN")
		}
		if !s.d.Node().Current() { // it may have missed that the token was revoked or issued
			return nil, console.Errorf(console.CodeNoQuorum, "its daemon has not caught up with its cluster")
		}
		t, known := s.d.Guests().Sites.Authenticate(token)
		if !known {
			return nil, s.guard.badSiteToken(r, throttle.Address(v.RemoteAddr()))
		}
		if !v.Admit("site "+t.Name+" at "+throttle.Address(v.RemoteAddr()), false) {
			return nil, tooMany(time.Second, "connections of site %s", t.Name)
		}
		return answer(r, t)
	}
}

// badSiteToken counts an invalid site token like an invalid user token.
func (g *guard) badSiteToken(r *http.Request, from string) error {
	why := refused("stranger", r, from, "a wrong token of a site")
	if wait := g.failures.Take(from, g.now()); wait > 0 {
		g.refusals.anonymousDigest.Skip(from, why)
		return tooMany(wait, "wrong tokens from %s", from)
	}
	g.refusals.anonymous(from, why, g.now())
	return console.Errorf(console.CodeUnauthorized, "invalid token: it was revoked or replaced. `pollux site accept` with --token-file there issues a new one")
}

func (s *Server) greetSite(r *http.Request, t *site.Site) (any, error) {
	var g sitesync.Greeting
	if err := json.NewDecoder(r.Body).Decode(&g); err != nil && !errors.Is(err, io.EOF) { // 0.3.0 sends no body
		return nil, console.Errorf(console.CodeInvalid, "the greeting can't be read: %v", err)
	}
	if v, remote := console.Origin(r.Context()).(console.Visitor); remote && g.Return != nil {
		g.Return.Address = completeAddress(g.Return.Address, v.RemoteAddr())
	}
	return s.d.Guests().Sites.Heartbeat(r.Context(), t, g), nil
}

// completeAddress gives an address that names no interface the IP address of a connection.
func completeAddress(address string, from net.Addr) string {
	host, port, err := net.SplitHostPort(address)
	if ip := net.ParseIP(host); err != nil || host != "" && !ip.IsUnspecified() {
		return address
	}
	host, _, _ = net.SplitHostPort(from.String()) // it is a TCP address
	return net.JoinHostPort(host, port)
}

// siteCall declares a call of another site whose request is JSON.
func siteCall[Q any](s *Server, path string, answer func(*sitesync.Sites, context.Context, *site.Site, Q) sitesync.Answer, summary string) endpoint {
	return post[Q, sitesync.Answer](depositPath+path, s.deposit(func(r *http.Request, t *site.Site) (any, error) {
		var q Q
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			return nil, console.Errorf(console.CodeInvalid, "the request can't be read: %v", err)
		}
		return answer(s.d.Guests().Sites, r.Context(), t, q), nil
	}), "Between sites: "+summary)
}

func (s *Server) putBlocks(r *http.Request, t *site.Site) (any, error) {
	batch := bytes.NewBuffer(make([]byte, 0, min(max(r.ContentLength, 0), maxRequestBytes)+bytes.MinRead))
	if _, err := batch.ReadFrom(r.Body); err != nil {
		return nil, console.Errorf(console.CodeInvalid, "the blocks have not arrived in time: %v", err)
	}
	return s.d.Guests().Sites.PutBlocks(t, r.PathValue("guest"), r.PathValue("id"), batch.Bytes()), nil
}

// withBytes wraps a handler whose request body is data for an offset in an image.
func withBytes(take func(_ context.Context, _ *site.Site, guest, sum string, at int64, body []byte) sitesync.Answer) func(*http.Request, *site.Site) (any, error) {
	return func(r *http.Request, t *site.Site) (any, error) {
		at, err := strconv.ParseInt(r.PathValue("at"), 10, 64)
		if err != nil {
			return nil, console.Errorf(console.CodeInvalid, "the image offset is not a number")
		}
		// Keep what arrived before the connection broke or the request timed out.
		body, cut := io.ReadAll(r.Body)
		a := take(context.WithoutCancel(r.Context()), t, r.PathValue("guest"), r.PathValue("sum"), at, body)
		a.Busy = a.Busy || cut != nil
		return a, nil
	}
}

func (s *Server) putCopy(r *http.Request, t *site.Site) (any, error) {
	return withBytes(s.d.Guests().Sites.Put)(r, t)
}

func (s *Server) followRecipe(r *http.Request, t *site.Site) (any, error) {
	return withBytes(s.d.Guests().Sites.PutDelta)(r, t)
}

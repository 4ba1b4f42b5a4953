package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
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
	return s.d.Guests().Sites.Heartbeat(r.Context(), t, g), nil
}

// siteCall handles a call of another site whose request is JSON.
func siteCall[Q any](s *Server, answer func(*sitesync.Sites, context.Context, *site.Site, Q) sitesync.Answer) func(*http.Request) (any, error) {
	return s.deposit(func(r *http.Request, t *site.Site) (any, error) {
		var q Q
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			return nil, console.Errorf(console.CodeInvalid, "the request can't be read: %v", err)
		}
		return answer(s.d.Guests().Sites, r.Context(), t, q), nil
	})
}

func (s *Server) putBlocks(r *http.Request, t *site.Site) (any, error) {
	return s.d.Guests().Sites.PutBlocks(t, r.PathValue("guest"), r.PathValue("id"), r.Body), nil
}

// withBytes wraps a handler whose request body is data for an offset in an image.
func withBytes(take func(_ context.Context, _ *site.Site, guest, sum string, at int64, body []byte) sitesync.Answer) func(*http.Request, *site.Site) (any, error) {
	return func(r *http.Request, t *site.Site) (any, error) {
		at, err := strconv.ParseInt(r.PathValue("at"), 10, 64)
		if err != nil {
			return nil, console.Errorf(console.CodeInvalid, "the image offset is not a number")
		}
		// Keep what arrived before the connection broke or the request timed out.
		body := bytes.NewBuffer(make([]byte, 0, min(max(r.ContentLength, 0), maxRequestBytes)+bytes.MinRead))
		_, cut := body.ReadFrom(r.Body)
		a := take(context.WithoutCancel(r.Context()), t, r.PathValue("guest"), r.PathValue("sum"), at, body.Bytes())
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

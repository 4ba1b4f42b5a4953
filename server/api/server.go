// Package api serves the HTTP API whose types and client are in package console.
//
// Every operation that can change something is declared once (operation.go) and run by execute.go, so all get the same
// authorization, dry run and audit events. routes.go lists the queries. guard.go authenticates and rate-limits callers.
package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/auth/sso"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/daemon"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/fenceagent"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/server/overview"
)

const (
	maxRequestBytes = 1 << 20
	writeTimeout    = 30 * time.Second // counted from when the response is ready
	// Default waits of operations.
	startWait      = 60 * time.Second
	switchoverWait = 30 * time.Second
	noDeadline     = time.Duration(math.MaxInt64) // for waits that a guests.Control.SwitchoverClock limits
	protectWait    = 10 * time.Minute
	stopWaitMargin = 20 * time.Second // added to the shutdown timeout
	reportTimeout  = time.Second
)

// Server serves the API.
type Server struct {
	overview *overview.Overview
	journal  *overview.TaskJournal
	d        *daemon.Daemon
	log      *zap.Logger
	guard    *guard
	auditor  *auditor
	http     *console.Server
	latest   func(context.Context) (*overview.View, error) // overview.Now

	incidentLog incidentSource
	shared      viewCache
	month       month // cached coverage
	mux         *http.ServeMux
	seal        sessions.SignFunc // signs as this member
	attempts    attempts
	directory   *sso.Directory               // nil if not configured
	provider    *sso.Provider                // nil if not configured
	pages       atomic.Pointer[http.Handler] // set by Mount
	ended       chan struct{}
	wg          sync.WaitGroup
}

func init() { console.RegisterDaemon(Serve) }

// Serve starts serving the daemon's API on l, and takes ownership of l.
func Serve(l net.Listener, d *daemon.Daemon, log *zap.Logger) *Server {
	s := &Server{d: d, log: log, attempts: newAttempts(), guard: newGuard(d.Users().Who, d.Records().AccessDenied)}
	s.auditor = newAuditor(d.Records().Add, time.Now)
	if login := d.Config().Login; len(login.LDAP.URLs) > 0 {
		s.directory = sso.NewDirectory(login.LDAP, fenceagent.ReadSecrets)
	}
	if login := d.Config().Login; login.OIDC.Issuer != "" {
		s.provider = sso.NewProvider(login.OIDC, fenceagent.ReadSecrets)
	}
	s.guard.session, s.guard.permissionsReduced, s.seal = d.Users().Session, d.Node().PermissionsReduced, d.Identity().Sign
	s.guard.requiresCode, s.guard.lacksCodes = d.Users().RequiresCode, d.Users().LacksCodes
	s.guard.isSite = func(token string) bool { _, known := d.Guests().Sites.Authenticate(token); return known }
	s.overview = overview.New(d, log, s.pageAddresses)
	s.latest, s.incidentLog = s.overview.Now, s.overview
	s.journal = overview.NewTaskJournal(d.History())
	s.overview.Start()
	d.Guests().Sites.Attach(siteOperator{s})
	s.serve(l, s.endpoints())
	s.wg.Go(s.postLateSessions)
	s.wg.Go(func() { s.auditor.flushLoop(s.ended) })
	s.wg.Go(func() { <-s.ended; s.overview.Close() })
	return s
}

func (s *Server) serve(l net.Listener, endpoints []endpoint) {
	s.mux = s.handler(endpoints)
	s.ended = make(chan struct{})
	s.http = console.Serve(l, s.mux, s.log)
	s.wg.Go(func() { s.guard.flushRefusals(s.ended) })
	s.wg.Go(func() { s.guard.endWatchers(s.ended) })
}

// ServeAlso serves on an additional listener, from console.ListenTLS, and takes ownership of it.
func (s *Server) ServeAlso(l net.Listener) { s.http.ServeAlso(l) }

// ready succeeds if this daemon has caught up with the cluster and knows a leader.
func (s *Server) ready(*http.Request) (any, error) {
	st := s.d.Node().Status()
	if !s.d.Node().Current() || st.Leader == "" {
		return nil, console.Errorf(console.CodeNoQuorum, "no leader is known, or this daemon has not caught up with the cluster yet")
	}
	return map[string]any{"ready": true, "leader": st.Leader}, nil
}

// Close stops the server and drops the connections of pending requests.
func (s *Server) Close() error {
	err := s.http.Close()
	close(s.ended)
	s.wg.Wait()
	return err
}

func (s *Server) answer(w http.ResponseWriter, r *http.Request, e endpoint) {
	limitBody(w, r, e)
	r, op := beginAttempt(r, e)
	if op != nil {
		defer op.trail.End()
	}
	admitted, done, err := s.guard.admit(r, e)
	var v any
	if err != nil {
		op.end(r, err, s.auditor)
	} else {
		defer done()
		s.renewSession(w.Header(), admitted)
		admitted = withOrigin(admitted, e, op)
		v, err = s.guard.untilEnrolled(e)(admitted)
		op.end(admitted, err, s.auditor)
		if p, ok := v.(page); ok && err == nil {
			p(w, admitted)
			return
		}
		if c, ok := v.(withCookie); ok && err == nil {
			w.Header().Del("Set-Cookie")
			setCookie(w.Header(), c.session)
			v = c.answer
		}
		if c, ok := v.(withWarnings); ok && err == nil {
			c.setHeader(w.Header())
			v = c.answer
		}
		var known bool
		if v, known = withRevision(w.Header(), admitted, visible(admitted, v)); known {
			w.WriteHeader(http.StatusNotModified)
			return
		}
	}
	if l, ok := v.(lines); ok && err == nil {
		l.send(w, admitted)
		return
	}
	status := http.StatusOK
	if err != nil {
		what := e.pattern
		e := explain(err)
		if p, browser := s.toLogin(r, e); browser && what == "/" {
			p(w, r)
			return
		}
		logAt := s.log.Info
		if r.Method == http.MethodGet || e.Code == console.CodeUnauthorized || e.Code == console.CodeTooMany {
			logAt = s.log.Debug // pollers and unauthenticated clients would flood the log
		}
		logAt("request failed", zap.String("method", r.Method), zap.String("path", r.URL.Path), zap.String("code", string(e.Code)), zap.String("message", e.Message))
		if s.forceLogout(w, r, what, e) {
			return
		}
		setErrorHeaders(w, e)
		v, status = e, e.Code.HTTPStatus()
	}
	w.Header().Set("Content-Type", "application/json")
	if isRemote(r) {
		// The handler may take long, but the client must then read promptly.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

// explain converts an error to an API error with the matching code.
func explain(err error) *console.Error {
	if e, ok := errors.AsType[*console.Error](err); ok {
		return e
	}
	var remote *rpc.RPCError
	code := console.CodeFailed
	switch {
	case errors.Is(err, consensus.ErrUnknown):
		return console.Errorf(console.CodeUnknown, "it is not yet known whether the change was committed; check the status before you retry (%v)", err)
	case errors.Is(err, consensus.ErrNoQuorum):
		return console.Errorf(console.CodeNoQuorum, "the cluster has no quorum, nothing was changed (%v)", err)
	case errors.Is(err, consensus.ErrForbidden), errors.Is(err, errdefs.ErrRefused):
		code = console.CodeRefused
	case errors.Is(err, errdefs.ErrOutdated):
		code = console.CodeOutdated
	case errors.Is(err, errdefs.ErrNoGuest):
		code = console.CodeNoSuchGuest
	case errors.Is(err, errdefs.ErrExists):
		code = console.CodeExists
	case errors.Is(err, errdefs.ErrUnprotected):
		code = console.CodeUnprotected
	case errors.Is(err, errdefs.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		code = console.CodeTimeout
	case errors.As(err, &remote):
		code = console.CodeRefused
	case errors.Is(err, errdefs.ErrUnreachable), errors.Is(err, rpc.ErrNotSent):
		code = console.CodeUnavailable
	}
	answer := &console.Error{Code: code, Message: err.Error(), Field: errdefs.Field(err)}
	if unknown, is := errors.AsType[*errdefs.UnknownName](err); is {
		answer.UnknownGuest, answer.UnknownMember = unknown.Guest, unknown.Member
	}
	return answer
}

func read[T any](r *http.Request) (T, error) {
	var v T
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil && !errors.Is(err, io.EOF) {
		return v, console.Errorf(console.CodeInvalid, "the request can't be read: %v", err)
	}
	if err := setOperator(r, &v); err != nil {
		return v, err
	}
	attemptOf(r).read(&v)
	return v, nil
}

// seconds converts an arbitrary number from a request to a duration of at most a month.
func seconds(s float64) time.Duration {
	const most = 31 * 24 * time.Hour
	return time.Duration(min(max(s, -most.Seconds()), most.Seconds()) * float64(time.Second))
}

// wantsWait reports whether the caller wants to wait for the outcome.
func wantsWait(w console.Wait) bool { return w.WaitSeconds >= 0 }

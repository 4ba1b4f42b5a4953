package api

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Every request that may change something ends in an order-outcome event, whatever its route and however far it gets.
// Handlers don't have to log it.

const (
	// reasonBytes limits the reason in an outcome, and maxRepeatedBytes each value that it repeats from the operation's
	// record.
	reasonBytes      = 1000
	maxRepeatedBytes = 2000
	nameBytes        = 200
)

// attempt is one request for an operation. Only the request's goroutine uses it.
type attempt struct {
	renamed string // the new name of the guest in the route
	op      *Declaration
	trail   operations.Trail
	origin  origin.Origin
	actor   string // empty if authentication failed, which is logged as an access event
	// Set once the request has been read.
	name           string
	dryRun, noWait bool
	// hasTask is true if a task with its ID started before the operation was recorded.
	hasTask bool
	// partialErr is the failure of an operation that nevertheless responds with success.
	partialErr error
}

type attemptKey struct{}

// attemptOf returns a request's attempt, or nil if it is not an operation.
func attemptOf(r *http.Request) *attempt {
	a, _ := r.Context().Value(attemptKey{}).(*attempt)
	return a
}

// beginAttempt attaches an attempt to the request, if its route is an operation.
func beginAttempt(r *http.Request, e endpoint) (*http.Request, *attempt) {
	if e.operation == nil {
		return r, nil
	}
	a := &attempt{op: e.operation}
	return r.WithContext(context.WithValue(a.trail.Attach(r.Context()), attemptKey{}, a)), a
}

// withOrigin attaches the request's origin, so that all events of an operation or a login include it.
func withOrigin(r *http.Request, e endpoint, a *attempt) *http.Request {
	if a == nil && (!e.open || !isRemote(r)) {
		return r
	}
	o := originOf(r)
	if a != nil {
		o.OperationID = origin.NewOperationID()
		a.origin, a.actor = o, actorOf(r)
	}
	return r.WithContext(origin.With(r.Context(), o))
}

// forbidden notes that the user's role does not allow the operation.
func (a *attempt) forbidden(r *http.Request, user string) {
	if a != nil {
		a.origin, a.actor = originOf(r), userPrefix+user
	}
}

// read notes the request's common fields. It is called after setOperator.
func (a *attempt) read(request any) {
	if q := envelopeOf(request); a != nil {
		a.actor, a.name, a.dryRun, a.noWait = cmp.Or(textfmt.Short(q.operator, maxActorBytes), a.actor), q.newName, q.dryRun, !wantsWait(q.wait)
	}
}

// outcome classifies how a request ended. A refused one has changed nothing, and has no operation record.
func (a *attempt) outcome(err *console.Error, gone bool) string {
	switch {
	case err == nil && a.noWait:
		return operations.Begun
	case err == nil:
		return operations.Done
	case gone && a.op.upload != nil && a.trail.First() == nil: // it is logged before it is added to the library
		return operations.Failed
	case gone, err.Code == console.CodeUnknown, err.Code == console.CodeTimeout:
		return operations.Unknown
	case a.trail.First() != nil, err.Code == console.CodeFailed, err.Code == console.CodeUnavailable:
		return operations.Failed
	}
	return operations.Refused
}

// subject returns the guest that a request names, and details about any other target.
func (a *attempt) subject(r *http.Request) (guest string, detail map[string]any) {
	detail = map[string]any{"what": a.op.Name}
	key, name := "name", cmp.Or(a.renamed, r.PathValue("name"), a.name)
	switch path := strings.TrimPrefix(r.URL.Path, "/api/v1/"); {
	case strings.HasPrefix(path, "guests") && raftstate.ValidGuestName(name):
		return name, detail
	case strings.HasPrefix(path, "guests"):
		key = "no_guest"
	case strings.HasPrefix(path, "sites"):
		key = "site"
	case strings.HasPrefix(path, "tasks"):
		key, name = "task", r.PathValue("id")
	case strings.HasPrefix(path, "alarms"):
		key, name = "alarm", r.PathValue("id")
	}
	if name != "" {
		detail[key] = textfmt.Short(name, nameBytes)
	}
	return "", detail
}

// end logs the outcome of a request. It does not block.
func (a *attempt) end(r *http.Request, failure error, log *auditor) {
	if a == nil || a.actor == "" {
		return
	}
	operation, failure := a.trail.First(), cmp.Or(failure, a.partialErr)
	// A page makes dry runs while it renders, to preview their effects.
	pageView := r.Context().Value(pageViewKey{}) == true
	if operation == nil && (pageView || failure == nil && (a.dryRun || a.op.Quiet)) {
		return
	}
	var err *console.Error
	if failure != nil {
		err = explain(failure)
	}
	emit := func(guest string, detail map[string]any) {
		o := a.origin
		if operation == nil && err != nil && !a.hasTask {
			o.OperationID = "" // there are no records to join
		}
		o.AddTo(detail)
		detail["outcome"] = a.outcome(err, r.Context().Err() != nil)
		if err != nil {
			detail["code"], detail["reason"] = string(err.Code), textfmt.Short(strings.TrimPrefix(err.Message, errdefs.ErrRefused.Error()+": "), reasonBytes)
		}
		if err != nil && a.op.Secret {
			detail["reason"] = string(err.Code)
		}
		if a.dryRun {
			detail["dry_run"] = true
		}
		log.outcome(audit.Event{Time: time.Now(), Kind: audit.OrderOutcome, Guest: guest, Actor: a.actor, Detail: detail}, o.OperationID != "")
	}
	guest, detail := a.subject(r)
	if operation != nil {
		emit(operation.Guest, repeated(operation.Detail))
	}
	if operation == nil || guest != "" && guest != operation.Guest { // a clone concerns two guests
		emit(guest, detail)
	}
}

// repeated returns the details that an outcome repeats from the operation's record, so that it can be read alone.
func repeated(detail map[string]any) map[string]any {
	short := maps.Clone(detail)
	maps.DeleteFunc(short, func(_ string, v any) bool {
		b, err := json.Marshal(v)
		return err != nil || len(b) > maxRepeatedBytes
	})
	return short
}

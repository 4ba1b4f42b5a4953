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

// Every request that may change something ends in an order-outcome event, whichever route it takes and however far it comes. No handler has to
// think of that.

const (
	// reasonBytes bounds the reason in an outcome, and repeatedBytes what it repeats of its order.
	reasonBytes   = 1000
	repeatedBytes = 2000
	nameBytes     = 200
)

// attempt is one request on a route that takes orders. Only the goroutine that answers it uses it.
type attempt struct {
	op     *Declaration
	trail  operations.Trail
	origin origin.Origin
	actor  string // "": the caller was turned away before anybody knew him, which is an access event
	// What the request says, once it is read.
	name           string
	dryRun, noWait bool
	// hasTask says that a task with its ID has begun before the order was recorded.
	hasTask bool
	// partly is why an order that is answered without an error has failed all the same.
	partly error
}

type attemptKey struct{}

// attemptOf is that of a request; nil: it is no order.
func attemptOf(r *http.Request) *attempt {
	a, _ := r.Context().Value(attemptKey{}).(*attempt)
	return a
}

// beginAttempt has a request carry its attempt, if its route takes orders.
func beginAttempt(r *http.Request, e endpoint) (*http.Request, *attempt) {
	if e.operation == nil {
		return r, nil
	}
	a := &attempt{op: e.operation}
	return r.WithContext(context.WithValue(a.trail.Follow(r.Context()), attemptKey{}, a)), a
}

// withOrigin has all that is recorded for an order or a login know from where it has come.
func withOrigin(r *http.Request, e endpoint, a *attempt) *http.Request {
	if a == nil && (!e.open || !fromOutside(r)) {
		return r
	}
	o := originOf(r)
	if a != nil {
		o.Order = origin.NewOrder()
		a.origin, a.actor = o, actorOf(r)
	}
	return r.WithContext(origin.With(r.Context(), o))
}

// turnedAway notes that a user's role does not allow the order.
func (a *attempt) turnedAway(r *http.Request, user string) {
	if a != nil {
		a.origin, a.actor = originOf(r), userPrefix+user
	}
}

// read notes what a request says, which sign has seen.
func (a *attempt) read(request any) {
	if q := envelopeOf(request); a != nil {
		a.actor, a.name, a.dryRun, a.noWait = cmp.Or(textfmt.Short(q.operator, actorBytes), a.actor), q.newName, q.dryRun, !wanted(q.wait)
	}
}

// outcome is the word for how a request has ended. One that was refused has changed nothing, and has not become an order.
func (a *attempt) outcome(err *console.Error, gone bool) string {
	switch {
	case err == nil && a.noWait:
		return operations.Begun
	case err == nil:
		return operations.Done
	case gone && a.op.upload != nil && a.trail.Order() == nil: // it is logged before it is added to the library
		return operations.Failed
	case gone, err.Code == console.CodeUnknown, err.Code == console.CodeTimeout:
		return operations.Unknown
	case a.trail.Order() != nil, err.Code == console.CodeFailed, err.Code == console.CodeUnavailable:
		return operations.Failed
	}
	return operations.Refused
}

// subject is the guest that a request names, and what else it is about.
func (a *attempt) subject(r *http.Request) (guest string, detail map[string]any) {
	detail = map[string]any{"what": a.op.Name}
	key, name := "name", cmp.Or(r.PathValue("name"), a.name)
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

// end records what has come of a request. It does not block.
func (a *attempt) end(r *http.Request, failure error, book *logbook) {
	if a == nil || a.actor == "" {
		return
	}
	order, failure := a.trail.Order(), cmp.Or(failure, a.partly)
	// A page that somebody looks at tries orders, to show what they would do.
	looks := r.Context().Value(lookingKey{}) == true
	if order == nil && (looks || failure == nil && (a.dryRun || a.op.Quiet)) {
		return
	}
	var err *console.Error
	if failure != nil {
		err = explain(failure)
	}
	tell := func(guest string, detail map[string]any) {
		o := a.origin
		if order == nil && err != nil && !a.hasTask {
			o.Order = "" // there are no records to join
		}
		o.Tell(detail)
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
		book.outcome(audit.Event{Time: time.Now(), Kind: audit.OrderOutcome, Guest: guest, Actor: a.actor, Detail: detail}, o.Order != "")
	}
	guest, detail := a.subject(r)
	if order != nil {
		tell(order.Guest, repeated(order.Detail))
	}
	if order == nil || guest != "" && guest != order.Guest { // a clone is a matter of two guests
		tell(guest, detail)
	}
}

// repeated is what an outcome repeats of its order, so that it can be read alone.
func repeated(detail map[string]any) map[string]any {
	short := maps.Clone(detail)
	maps.DeleteFunc(short, func(_ string, v any) bool {
		b, err := json.Marshal(v)
		return err != nil || len(b) > repeatedBytes
	})
	return short
}

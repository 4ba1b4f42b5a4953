package api

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"reflect"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/daemon"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// envelope has the fields that requests have in common.
type envelope struct {
	operator, confirm string
	newName           string // of what the request creates
	dryRun            bool
	wait              console.Wait
}

func envelopeOf(request any) envelope {
	return envelope{
		*field[string](request, "Operator"), *field[string](request, "Confirm"), *field[string](request, "Name"),
		*field[bool](request, "DryRun"), *field[console.Wait](request, "Wait"),
	}
}

// field points to a field of the struct that p points to, or to a zero value if there is no such field.
func field[T any](p any, name string) *T {
	if v := reflect.Indirect(reflect.ValueOf(p)); v.Kind() == reflect.Struct {
		if f := v.FieldByName(name); f.CanAddr() && f.Type() == reflect.TypeFor[T]() {
			return f.Addr().Interface().(*T)
		}
	}
	return new(T)
}

// call is one request for an operation.
type call struct {
	*Server
	*daemon.Guests
	envelope
	op       *Declaration
	r        *http.Request
	ctx      context.Context
	name     string               // in the route
	before   raftstate.Assignment // the guest in the route, as the request found it
	response any                  // an action may replace it with a stream
	warnings []string             // are added to the response
	// conditional is ctx with the preconditions of what the operation replaces.
	conditional context.Context

	// A check may change these.
	conflict conflicts.Request // what is checked against running operations; zero: nothing
	danger   string            // what has to be confirmed; "": nothing
	target   string            // the name that confirms it
	what     string            // the name under which it is logged and forwarded: its own, or an alias
	unlock   func()            // releases a lock that is held from the check to the end of the action
	notice   retention.Notice  // see reduces
	hasTask  bool              // a host runs the action as a task, so that it needs no followUp
}

// execute runs the steps that all operations share. The role was checked before it, and the outcome is logged after it
// (Server.answer).
func (c *call) execute(check func() (action, error)) (err error) {
	c.conflict.Operation, c.danger, c.target, c.what = c.op.Overlap, c.op.Confirm, c.name, c.op.Name
	c.unlock = func() {}
	defer func() { c.unlock() }()
	if strings.Contains(c.op.Route, "/guests/{name}") && !c.op.anyGuest {
		if c.before, err = c.d.Node().Find(c.name); err != nil {
			return err
		}
	}
	if err := c.d.Node().CheckLevel(c.op.Level); err != nil {
		return err
	}
	act, err := check()
	if err == nil {
		err = c.checkOverlap()
	}
	if err == nil && !c.dryRun && act != nil {
		if err = c.checkConfirmed(); err == nil {
			err = c.notify()
		}
		if err == nil {
			err = act()
			c.followUp(err)
		}
	}
	if g, is := c.response.(*console.Guest); is && err == nil && g.Name == "" {
		err = c.describe(g)
	}
	warnings := field[[]string](c.response, "Warnings")
	*warnings = append(*warnings, c.warnings...)
	return err
}

// followUp continues an action as a task if it has returned before its goal: the caller did not wait, gave up or went away.
func (c *call) followUp(err error) {
	early := !wantsWait(c.wait)
	if err != nil {
		early = attemptOf(c.r).outcome(explain(err), c.ctx.Err() != nil) == operations.Unknown
	}
	if early && !c.hasTask && c.op.goal != 0 && operations.Recorded(c.ctx) != "" {
		c.follow(c.r, c.op.Task, c.op.goal, c.before)
	}
}

// checkOverlap checks the request against the operations running on its guest, once.
func (c *call) checkOverlap() error {
	if c.conflict.Operation == "" {
		return nil
	}
	return c.admitted(c.Control.Admit(c.ctx, c.name, c.conflict))
}

// admitted takes the result of the overlap check.
func (c *call) admitted(warnings []string, err error) error {
	c.conflict = conflicts.Request{}
	c.warn(warnings...)
	return err
}

func (c *call) checkConfirmed() error {
	if c.danger == "" || c.confirm == c.target {
		return nil
	}
	return console.Errorf(console.CodeNeedsConfirmation, "%s must be confirmed with the name %s", c.danger, c.target)
}

func (c *call) warn(warnings ...string) { c.warnings = append(c.warnings, warnings...) }

// describe fills in the guest's current status. execute does so for every operation that responds with a guest and has
// left it empty.
func (c *call) describe(g *console.Guest) error {
	now, err := c.fetchGuest(c.ctx, c.name)
	if err == nil {
		now.Warnings = g.Warnings
		*g = *now
	}
	return err
}

// record logs the operation. After an error it must not run.
func (c *call) record(guest string, detail map[string]any) error {
	if c.op.Audit.Is(opinfo.Urgent) {
		c.d.Operators().RecordAnyway(c.ctx, c.operator, guest, c.what, detail)
		return nil
	}
	return c.d.Operators().Record(c.ctx, c.operator, guest, c.what, detail)
}

// forward is the action of an operation that one of the guest's hosts runs. o has only its parameters.
func (c *call) forward(host string, o dispatch.Request) action {
	return func() error {
		o.Kind, o.Guest, o.Operator = c.what, c.name, operations.Name(c.operator)
		detail := o.Detail()
		detail["host"] = host
		if err := c.record(c.name, detail); err != nil {
			return err
		}
		if err := c.Dispatcher.Send(c.ctx, host, o); err != nil {
			return fmt.Errorf("send the request to %s: %w", host, err)
		}
		return nil
	}
}

// delegate runs another operation for the caller of r, with its own checks and events.
func (s *Server) delegate(r *http.Request, q Request, e envelope, response any) error {
	*field[string](q.Body, "Operator"), *field[bool](q.Body, "DryRun"), *field[console.Wait](q.Body, "Wait") = e.operator, e.dryRun, e.wait
	return s.Ask(r, q.Method, q.Path, q.Body, response)
}

const forever = time.Duration(math.MaxInt64)

// deadline limits a wait to the time that the caller has given, or else to limit.
func (c *call) deadline(limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, max(cmp.Or(seconds(c.wait.WaitSeconds), limit), time.Millisecond))
}

// await ends an action that has returned err so far. It waits for the guest's assignment for as long as the caller
// wants, by default for limit.
func (c *call) await(err error, limit time.Duration, done func(raftstate.Assignment) bool) error {
	if err != nil || !wantsWait(c.wait) {
		return err
	}
	ctx, cancel := c.deadline(limit)
	defer cancel()
	return c.Control.Await(ctx, c.name, done)
}

// invalid marks an error, if there is one, as a mistake in the request.
func invalid(err error) error {
	if err == nil {
		return nil
	}
	return &console.Error{Code: console.CodeInvalid, Message: err.Error(), Field: errdefs.Field(err)}
}

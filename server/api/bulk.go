package api

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	maxBulkGuests   = 1000
	bulkConcurrency = 8 // guests handled at a time
	// namesPerRecord keeps the operation's record far below audit.MaxLine. Each guest also has its own record.
	namesPerRecord = 20
)

// severalRequests returns the per-guest requests, keyed by console.SeveralRequest.Order.
func severalRequests(guest string, q *console.SeveralRequest) map[string]Request {
	return map[string]Request{
		"start":      StartGuest.Request(guest, console.StartRequest{}),
		"stop":       StopGuest.Request(guest, console.StopRequest{Force: q.Force, TimeoutSeconds: q.TimeoutSeconds}),
		"reboot":     RebootGuest.Request(guest, console.RebootRequest{}),
		"reset":      ResetGuest.Request(guest, console.ResetRequest{}),
		"switchover": Switchover.Request(guest, console.SwitchoverRequest{Drill: q.Drill}),
		"protect":    ProtectGuest.Request(guest, console.ProtectRequest{}),
		"suspend":    SuspendGuest.Request(guest, console.SuspendRequest{}),
		"resume":     ResumeGuest.Request(guest, console.ResumeRequest{}),
	}
}

// inTurnKey is true in a start that is part of a bulk operation: the guest waits for those that it starts after.
type inTurnKey struct{}

func inTurn(ctx context.Context) bool { return ctx.Value(inTurnKey{}) == true }

var OrderSeveral = declare(Declaration{
	Name: "order several guests", Route: "POST /api/v1/guest-orders", Summary: "Run one command on several guests, by name or tag",
	Roles: staff,
	Audit: logged("run", "ran", "a command on several guests[: {verb} {guests:text}][ (tag {tag})]", 0),
}, func(c *call, q *console.SeveralRequest, out *console.Several) (action, error) {
	guests, err := c.selectGuests(q)
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		*out = c.runSeveral(guests, q)
	}
	return func() error {
		if q.Interrupts() && !slices.Equal(sortedUnique(q.Confirm), guests) {
			return console.Errorf(console.CodeNeedsConfirmation, "to %s several guests, confirm with their names: %s", q.Order, textfmt.Some(guests, namesPerRecord))
		}
		*out = c.runSeveral(guests, q)
		return nil
	}, nil
})

// runSeveral runs the operation on each guest through its own route, as the caller, so that checks, records and
// responses are those of a single operation.
func (c *call) runSeveral(guests []string, q *console.SeveralRequest) console.Several {
	r := c.r
	running, stop := context.WithCancelCause(r.Context())
	defer stop(nil)
	attempt, step := attemptOf(r), func() {}
	if !q.DryRun {
		// If the log can't be written, each guest's own operation decides whether to proceed.
		detail := map[string]any{"verb": q.Order, "number": len(guests), "guests": textfmt.Some(guests, namesPerRecord), "tag": q.Tag, "force": q.Force}
		c.d.Operators().RecordAnyway(r.Context(), q.Operator, "", c.what, detail)
		task := c.d.Operators().Start(c.ctx, tasks.Steps.Task(c.what, "", ""))
		task.Cancellable(stop, c.op.Roles...)
		task.Progress(0, int64(len(guests)), "")
		step = task.Step
		defer func() { task.End(attempt.partialErr) }()
	}
	r = r.WithContext(context.WithValue(r.Context(), inTurnKey{}, true))
	out := console.Several{Guests: make([]console.GuestOutcome, len(guests))}
	all := c.wavesOf(guests, q)
	for n, wave := range all {
		each := *q
		if !wantsWait(q.Wait) && stopsGuests(q.Order) && n < len(all)-1 {
			each.WaitSeconds = 0 // otherwise the guests that they depend on would stop first
		}
		var wg sync.WaitGroup
		slots := make(chan struct{}, bulkConcurrency)
		for _, name := range wave {
			i, _ := slices.BinarySearch(guests, name)
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				defer step()
				if why := context.Cause(running); why != nil {
					out.Guests[i] = console.GuestOutcome{Guest: name, Error: console.Errorf(console.CodeRefused, "it was skipped: %v", why)}
					return
				}
				out.Guests[i] = c.runOne(r, name, &each)
			})
		}
		wg.Wait()
	}
	if failure := out.Failure(); failure != nil && !q.DryRun {
		attempt.partialErr = console.Errorf(console.CodeFailed, "%v", failure)
	}
	return out
}

// stopsGuests reports whether an operation stops or suspends guests.
func stopsGuests(attempt string) bool { return attempt == "stop" || attempt == "suspend" }

func sortedUnique(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// selectGuests validates a request and returns the guests that it selects, sorted.
func (s *Server) selectGuests(q *console.SeveralRequest) ([]string, error) {
	invalid := func(format string, a ...any) ([]string, error) {
		return nil, console.Errorf(console.CodeInvalid, format, a...)
	}
	switch verbs := slices.Sorted(maps.Keys(severalRequests("", q))); {
	case !slices.Contains(verbs, q.Order):
		return invalid("order %q: the commands for several guests are %s", textfmt.Short(q.Order, nameBytes), strings.Join(verbs, ", "))
	case (q.Force || q.TimeoutSeconds != 0) && q.Order != "stop":
		return invalid("force and timeout_seconds are for a stop")
	case (q.Host != "" || q.Drill != "") && q.Order != "switchover":
		return invalid("host and drill are for a switchover")
	case (len(q.Guests) == 0) == (q.Tag == ""):
		return invalid("specify either guest names or a tag")
	}
	guests := q.Guests
	if q.Tag != "" {
		if err := names.Tag(q.Tag); err != nil {
			return invalid("%v", err)
		}
		if !s.d.Node().Current() {
			return nil, console.Errorf(console.CodeNoQuorum, "this daemon has not reached the cluster since it started, and does not know which guests have the tag")
		}
		for _, a := range s.d.Node().Guests() {
			if slices.Contains(s.d.Guests().Register.Labels(&a).Tags, q.Tag) {
				guests = append(guests, a.Guest)
			}
		}
	}
	guests = sortedUnique(guests)
	switch i := slices.IndexFunc(guests, func(name string) bool { return !raftstate.ValidGuestName(name) }); {
	case len(guests) == 0:
		return nil, console.Errorf(console.CodeNoSuchGuest, "no guest has the tag %s", q.Tag)
	case len(guests) > maxBulkGuests:
		return invalid("%d guests are selected; the limit for one command is %d", len(guests), maxBulkGuests)
	case i >= 0:
		return invalid("%q is not a valid guest name", textfmt.Short(guests[i], nameBytes))
	}
	return guests, nil
}

// wavesOf groups the guests into batches, in the order in which the operation is applied.
func (s *Server) wavesOf(guests []string, q *console.SeveralRequest) [][]string {
	if q.Order != "start" && !stopsGuests(q.Order) {
		return [][]string{guests}
	}
	all := waves(guests, func(name string) []string {
		a, _ := s.d.Node().Guest(name)
		return a.Spec.StartAfter
	})
	if stopsGuests(q.Order) {
		slices.Reverse(all)
	}
	return all
}

// waves groups guests so that each comes after those that it starts after, including dependencies through unselected
// guests.
func waves(guests []string, after func(guest string) []string) [][]string {
	chosen, depth := map[string]bool{}, map[string]int{}
	for _, name := range guests {
		chosen[name] = true
	}
	var count func(string) int
	count = func(name string) int {
		if _, known := depth[name]; !known {
			depth[name] = 0 // breaks cycles
			most := 0
			for _, other := range after(name) {
				n := count(other)
				if chosen[other] {
					n++
				}
				most = max(most, n)
			}
			depth[name] = most
		}
		return depth[name]
	}
	by := map[int][]string{}
	for _, name := range guests {
		by[count(name)] = append(by[count(name)], name)
	}
	var all [][]string
	for _, n := range slices.Sorted(maps.Keys(by)) {
		all = append(all, by[n])
	}
	return all
}

// runOne runs the operation on one guest.
func (s *Server) runOne(r *http.Request, name string, q *console.SeveralRequest) console.GuestOutcome {
	var g console.Guest
	var err error
	needed := true
	if q.Host != "" {
		if err = s.Ask(r, http.MethodGet, "/api/v1/guests/"+url.PathEscape(name), nil, &g); err == nil {
			needed, err = g.MovesTo(q.Host)
		}
	}
	if err == nil && needed {
		g = console.Guest{}
		err = s.delegate(r, severalRequests(name, q)[q.Order], envelopeOf(q), &g)
	}
	if err != nil {
		return console.GuestOutcome{Guest: name, Error: explain(err)}
	}
	return console.GuestOutcome{Guest: name, State: g.State, Primary: g.Primary, Warnings: g.Warnings}
}

package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/server/notify"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

// pageAddresses returns the URLs of the live members' web consoles, this member's first.
func (s *Server) pageAddresses() []string {
	own := Endpoint{Name: s.d.Name()}
	if address := s.d.Config().PageAddress(); address != "" {
		own.Address = advertisedAddress(address, s.d.Config().ClusterAddress)
	}
	return pagesOf(own, s.Endpoints(), s.overview.Alive())
}

func pagesOf(own Endpoint, endpoints []Endpoint, alive []string) (all []string) {
	if own.Address != "" {
		all = append(all, "https://"+own.Address)
	}
	for _, d := range endpoints {
		if d.Name != own.Name && d.Address != "" && slices.Contains(alive, d.Name) {
			all = append(all, "https://"+d.Address)
		}
	}
	return all
}

func (s *Server) asReceiver(e notify.Entry) console.Receiver {
	r := console.Receiver{Settings: e.Settings, Revision: revisionOf(e.Settings), By: e.Record.By, Open: e.Record.ActiveCount()}
	if e.Record.At != 0 {
		r.Last = time.Unix(e.Record.At, 0).UTC()
	}
	if since, _ := e.Record.Failing(); since != 0 {
		r.FailingSince = time.Unix(since, 0).UTC()
	}
	for member, f := range e.Record.Failures {
		r.Failures = append(r.Failures, console.DeliveryFailure{Member: member, Since: time.Unix(f.Since, 0).UTC(), At: time.Unix(f.At, 0).UTC(), Error: f.Text})
	}
	if e.Record.Error != "" {
		r.Failures = append(r.Failures, console.DeliveryFailure{Member: e.Record.By, Since: r.Last, At: r.Last, Error: e.Record.Error})
	}
	for i, l := range e.Record.Late {
		if i < len(e.To) && l.At != 0 {
			r.Failures = append(r.Failures, console.DeliveryFailure{Member: e.Record.By, Since: time.Unix(l.Since, 0).UTC(), At: time.Unix(l.At, 0).UTC(), Error: e.To[i] + ": " + l.Text})
		}
	}
	if e.Kind == alert.Collector {
		s.addProgress(&r)
	}
	slices.SortFunc(r.Failures, func(a, b console.DeliveryFailure) int { return b.At.Compare(a.At) })
	if e.Kind == alert.SNMP && e.Unconfirmed {
		r.EngineID = deliver.EngineID(s.d.ClusterID())
	}
	return r
}

// addProgress adds this member's progress with a collector, and the members whose events lag.
func (s *Server) addProgress(r *console.Receiver) {
	own := s.overview.Notifier().Progress()[r.Name]
	if r.Waiting = own.Waiting; !own.Last.IsZero() {
		r.Last, r.By = own.Last.UTC(), s.d.Name()
	}
	if own.Error != "" {
		r.Failures = append(r.Failures, console.DeliveryFailure{Member: s.d.Name(), Since: own.Since.UTC(), At: own.Tried.UTC(), Error: own.Error})
	}
	for i, l := range s.overview.Notifier().Lags(r.Name) {
		if i == 0 {
			r.FailingSince = l.Since
		}
		if l.Member != s.d.Name() || own.Error == "" {
			r.Failures = append(r.Failures, console.DeliveryFailure{Member: l.Member, Since: l.Since, At: l.Since, Error: l.Error})
		}
	}
}

// collectors adds how far each collector is behind this member's event log.
func (e *exposition) collectors(all map[string]notify.Progress, now time.Time) {
	for name, p := range all {
		e.gauge("pollux_collector_waiting_events", float64(p.Waiting), name)
		var waited time.Duration
		if !p.Since.IsZero() {
			waited = now.Sub(p.Since)
		}
		e.gauge("pollux_collector_lag_seconds", waited.Seconds(), name)
	}
}

func (s *Server) receivers(*http.Request) (any, error) {
	all := []console.Receiver{}
	for _, e := range s.overview.Notifier().Receivers() {
		all = append(all, s.asReceiver(e))
	}
	return all, nil
}

var AddReceiver = declare(Declaration{
	Name: "add a receiver of alerts", Route: "POST /api/v1/receivers", Summary: "Add or change an alert receiver",
	Roles: admins, Level: 2, Secret: true,
	Audit: logged("add", "added", "an alert receiver[, {name}]", 0),
	replaces: resourceOf(func(c *call, q *console.AddReceiverRequest) state {
		c.watch(notify.ReceiverKind, q.Name)
		switch e, err := c.overview.Notifier().Find(q.Name); {
		case err != nil:
			return absent
		case !q.Replace || q.Kind != "" && q.Kind != e.Kind:
			return state{revision: revisionOf(e.Settings)}
		default:
			return state{revisionOf(e.Settings), console.AddReceiverRequest{Receiver: alert.Receiver{Settings: e.KeptWith(q.Format)}, KeepSecrets: true}}
		}
	}),
}, func(c *call, q *console.AddReceiverRequest, out *console.Receiver) (action, error) {
	if q.Replace && q.KeepSecrets {
		e, err := c.overview.Notifier().Find(q.Name)
		if err != nil {
			return nil, err
		}
		if err := invalid(q.InheritSecrets(e.Receiver)); err != nil {
			return nil, err
		}
	}
	q.SetDefaults()
	err := c.overview.Notifier().CheckAdd(q.Receiver, q.Replace)
	if !errors.Is(err, errdefs.ErrRefused) {
		err = invalid(err)
	}
	*out = c.asReceiver(notify.Entry{Receiver: q.Receiver})
	for _, guest := range q.Guests {
		if _, exists := c.d.Node().Guest(guest); !exists {
			c.warn(fmt.Sprintf("there is no guest %q: no alerts are sent for it until it exists", guest))
		}
	}
	return func() error { return c.overview.Notifier().Add(c.ctx, q.Receiver, q.Replace, q.Operator) }, err
})

var RemoveReceiver = declare(Declaration{
	Name: "remove a receiver of alerts", Route: "DELETE /api/v1/receivers/{name}", Summary: "Remove an alert receiver",
	Roles: admins,
	Audit: logged("remove", "removed", "an alert receiver[, {name}]", opinfo.Exception),
}, func(c *call, q *console.RemoveReceiverRequest, out *console.Receiver) (action, error) {
	e, err := c.overview.Notifier().Find(c.name)
	*out = c.asReceiver(e)
	return func() error { return c.overview.Notifier().Remove(c.ctx, e.Name, q.Operator) }, err
})

var TestReceiver = declare(Declaration{
	Name: "test a receiver of alerts", Route: "POST /api/v1/receivers/{name}/test", Summary: "Send a test alert to a receiver",
	Roles: staff, Secret: true,
	Audit: logged("test", "tested", "an alert receiver[, {name}]", 0),
}, func(c *call, _ *console.TestReceiverRequest, out *console.ReceiverTest) (action, error) {
	e, err := c.overview.Notifier().Find(c.name)
	out.Name, out.Member = e.Name, c.d.Name()
	return func() error {
		if err := c.record("", map[string]any{"name": e.Name}); err != nil {
			return err
		}
		out.Arrived = true
		if err := c.overview.Notifier().Test(c.ctx, e); err != nil {
			_, out.Arrived = deliver.Missed(err)
			out.Error = err.Error()
			attemptOf(c.r).partialErr = console.Errorf(console.CodeFailed, "%v", err)
		}
		return nil
	}, err
})

package sitesync

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	heartbeatInterval = time.Minute
	// A site with standby disks is pinged every pingInterval. It takes the sender for alive until it has heard nothing
	// for aliveTimeout.
	pingInterval, aliveTimeout = time.Second, 4 * time.Second
)

// Greeting is the body of a heartbeat. Version 0.3.0 neither sends nor reads it.
type Greeting struct {
	// Ping only shows that the sender is alive. The answer has nothing but a refusal.
	Ping bool `json:"ping,omitempty"`
	// Exists records, for each guest that the sender has sent, whether it still has the guest.
	Exists map[string]bool `json:"exists,omitempty"`
	// Intents records, for each guest that it sends, whether that is meant to run.
	Intents map[string]site.Intent `json:"intents,omitempty"`
	// List asks for the restore points that the receiver has of this guest.
	List string `json:"list,omitempty"`
	// Until At, the guests in Current had not run since their last retained copy, and those in Unchanged since that
	// update of their standby.
	At        time.Time         `json:"at,omitzero"`
	Current   map[string]bool   `json:"current,omitempty"`
	Unchanged map[string]string `json:"unchanged,omitempty"`
	// Errors are why this host's updates of standbys fail.
	Errors map[string]string `json:"errors,omitempty"`
	Return *ReturnOffer      `json:"return,omitempty"`
}

// heartbeat asks a site whether it has taken over: when the daemon starts, regularly, after a transfer, and when the
// greeting changes. It has its own connection, so transfers don't delay it.
type heartbeat struct {
	*client
	sent          Greeting
	retry         backoff
	last, pinged  time.Time
	takenOverSeen bool
}

func (h *heartbeat) tick(ctx context.Context, transferred bool) {
	err := errors.Join(h.reportUnchecked(ctx), h.noteRunning(ctx, h.to))
	report := h.report(h.to)
	standby := report.Standby != nil
	interval, maxPause := heartbeatInterval, maxBackoff
	if standby {
		maxPause = reportInterval
	}
	if h.move(h.to).Active() {
		interval = 0
	} else if standby && !h.takenOverSeen && (h.to.To.HasRPO() || slices.ContainsFunc(slices.Collect(maps.Values(report.Standby)), unsettled)) {
		interval = reportInterval
	}
	due := time.Since(h.last) >= interval && h.retry.pause == 0 || h.retry.pause > 0 && time.Now().After(h.retry.until)
	if standby && !due && h.retry.pause == 0 && time.Since(h.pinged) >= pingInterval {
		_, failed := h.greet(ctx, Greeting{Ping: true})
		refusal, _ := errors.AsType[refusedError](failed)
		h.pinged, due = time.Now(), refusal.TakenOver != h.takenOverSeen || failed != nil && !refusal.TakenOver
	}
	if g := h.greeting(); transferred || due || !reflect.DeepEqual(g, h.sent) {
		h.sent, h.last, h.pinged = g, time.Now(), time.Now()
		if failed := h.beat(ctx, h.confirm(ctx, g)); failed == nil {
			h.retry = backoff{}
		} else {
			h.retry, err = h.retry.longer(maxPause), errors.Join(err, failed)
		}
	}
	if !standby {
		h.http.CloseIdleConnections()
	}
	if err = errors.Join(err, h.disconnectUnchecked(ctx)); err != nil && ctx.Err() == nil {
		h.deps.Log.Info("site heartbeat failed", zap.String("site", h.to.Name), zap.Error(err))
	}
}

// unsettled reports whether a standby's state is expected to change soon.
func unsettled(s site.Standby) bool {
	return s.ID == "" || s.Bytes > 0 || s.Error != "" || s.Problem != ""
}

func (h *heartbeat) greeting() Greeting {
	g := Greeting{Exists: map[string]bool{}}
	if h.deps.Node.Status().Leader == "" { // this host's view may be stale
		return g
	}
	for _, guest := range h.recorded(h.to) {
		_, g.Exists[guest] = h.sentAs(h.to, guest)
	}
	g.Intents, g.Return = h.intents(h.to), h.returnOffer()
	h.withContact(h.to, func(c *contact) { g.Errors = maps.Clone(c.errors) })
	g.Current, g.Unchanged = h.unchanged()
	return g
}

func (h *heartbeat) unchanged() (copies map[string]bool, standbys map[string]string) {
	copies, standbys = map[string]bool{}, map[string]string{}
	for _, guest := range h.guests(h.to) {
		if a, exists := h.deps.Node.Guest(guest); exists && !a.Runs() {
			if state, _ := h.standbyOf(h.to, guest); state.Unchanged(&a, h.deps.Cluster) {
				standbys[guest] = state.ID
			}
			if h.copyIsCurrent(h.to, guest) {
				copies[guest] = true
			}
		}
	}
	return copies, standbys
}

// confirm dates a greeting once a quorum has confirmed that its stopped guests have not been started.
func (h *heartbeat) confirm(ctx context.Context, g Greeting) Greeting {
	if len(g.Current)+len(g.Unchanged) == 0 {
		return g
	}
	ctx, cancel := context.WithTimeout(ctx, pingInterval)
	defer cancel()
	if at := h.deps.Config.Now(); h.deps.Catalog.CatchUp(ctx) == nil {
		g.At = at
		g.Current, g.Unchanged = h.unchanged()
	}
	return g
}

// beat sends one heartbeat and records the reply.
func (h *heartbeat) beat(ctx context.Context, g Greeting) error {
	answer, err := h.greet(ctx, g)
	refusal, _ := errors.AsType[refusedError](err)
	if refusal.TakenOver {
		answer, err = refusal.Answer, nil
	}
	h.withContact(h.to, func(c *contact) { c.heard(answer, err) })
	if err != nil {
		return err
	}
	h.takenOverSeen = answer.TakenOver
	if err := h.recordClaim(ctx, answer); err != nil {
		return err
	}
	var errs []error
	if answer.TakenOver && !answer.TakenOverAt.IsZero() && answer.Report.Standby != nil {
		errs = append(errs, h.openOpposite(ctx, answer.TakenOverAt))
	}
	for guest := range g.Exists {
		if version, reported := answer.Versions[guest]; reported && version != h.record(h.to, guest).Listed {
			errs = append(errs, h.mirror(ctx, guest))
		}
	}
	return errors.Join(errs...)
}

// recordClaim blocks the guests that the site may run, and releases the others.
func (h *heartbeat) recordClaim(ctx context.Context, answer Answer) error {
	from, linked := h.opposite(h.to)
	planned := h.move(h.to).BlocksBoots()
	for a := range h.deps.Node.EachGuest() {
		var taken bool
		err := h.update(ctx, h.to, a.Guest, func(r *site.Record) {
			if taken = answer.Covers(a.Guest, *r) && h.covers(h.to, a); taken && !r.TakenOver && !planned {
				r.Error = textfmt.Short(refusedError{Answer: Answer{Refused: answer.Reason()}}.Error(), maxErrorLength)
				h.note(h.to, a.Guest, "failed", map[string]any{"error": r.Error, "taken_over_at": answer.TakenOverAt})
				h.noteTakenOver(a.Guest, *r, answer)
			} else if r.TakenOver && !taken {
				r.Error = ""
			}
			if r.TakenOver, r.Unchecked = taken, r.Unchecked && taken; taken {
				r.Created = a.Created
			}
		})
		if _, held := answer.Holds[a.Guest]; err == nil && linked && taken && held {
			err = h.update(ctx, &from, a.Guest, func(r *site.Record) {
				if answer.Covers(a.Guest, h.record(h.to, a.Guest)) { // it may have come back since
					r.Taken = time.Time{}
				}
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reportUnchecked records the guests that booted without a reply, which raises the alarm.
func (h *heartbeat) reportUnchecked(ctx context.Context) error {
	var guests []string
	h.withContact(h.to, func(c *contact) {
		if c.claim != nil && !c.claim.TakenOver && len(c.claim.Holds) == 0 {
			clear(c.unchecked)
		}
		guests = slices.Collect(maps.Keys(c.unchecked))
	})
	for _, guest := range guests {
		if err := h.update(ctx, h.to, guest, func(r *site.Record) { r.Unchecked = true }); err != nil {
			return err
		}
		h.withContact(h.to, func(c *contact) { delete(c.unchecked, guest) })
	}
	return nil
}

// greet asks whether the site accepts copies.
func (l *client) greet(ctx context.Context, g Greeting) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	body, err := json.Marshal(g)
	if err != nil {
		return Answer{}, err
	}
	return l.ask(ctx, "greet", body)
}

// Heartbeat answers a sender's heartbeat, and records which guests the sender has deleted or stopped. It reads no files.
func (s *Sites) Heartbeat(ctx context.Context, t *site.Site, g Greeting) Answer {
	a := Greet(t)
	if g.Ping {
		return a
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout) // guests may be waiting for the answer
	defer cancel()
	if g.Return != nil {
		if err := s.noteOffer(ctx, t, *g.Return); err != nil {
			s.deps.Log.Info("the return link of a site can't be recorded", zap.String("site", t.Name), zap.Error(err))
		}
	}
	if a.Holds = s.holds(t); t.Secret != "" {
		s.noteGreeting(t, g)
		a.Report, a.LostSince = s.ownReport(t), s.lostSince(t)
	}
	if a.Refused != "" {
		return a
	}
	a.Encrypts = s.deps.Keyring.Keys().Enabled()
	a.Points, a.Versions = t.Received(s.deps.Catalog.List(g.List)), map[string]string{}
	for guest := range g.Exists {
		a.Versions[guest] = site.Version(nil)
	}
	for _, guest := range s.recorded(t) {
		exists, known := g.Exists[guest]
		if !known {
			continue
		}
		a.Versions[guest] = site.Version(t.Received(s.deps.Catalog.List(guest)))
		// After a failure, the next heartbeat brings the same list.
		_ = s.update(ctx, t, guest, func(r *site.Record) {
			if r.SetIntent(g.Intents[guest], time.Now().UTC()); exists {
				r.Deleted = time.Time{}
			} else if r.Deleted.IsZero() {
				r.Deleted = time.Now().UTC()
			}
		})
	}
	return a
}

// noteGreeting keeps what a heartbeat says about the present.
func (s *Sites) noteGreeting(t *site.Site, g Greeting) {
	if !t.TakenOver.IsZero() || g.Intents == nil {
		return
	}
	d, recorded := s.receiver(t.Name), s.recorded(t)
	if now := time.Now().UTC(); g.At.After(now) {
		g.At = now
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.intents = g.Intents
	for _, guest := range recorded {
		if !g.Current[guest] {
			delete(d.confirmed, guest)
		} else if !g.At.IsZero() {
			d.confirmed[guest] = g.At
		}
	}
	for guest, st := range d.standbys {
		if st.Stopped && g.Unchanged[guest] == st.ID && g.At.After(st.Time) {
			st.Time = g.At
		}
		if why := g.Errors[guest]; why != "" {
			st.Error, st.Bytes = textfmt.Short(why, maxErrorLength), 0
		}
	}
}

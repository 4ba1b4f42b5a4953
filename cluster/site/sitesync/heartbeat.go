package sitesync

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const heartbeatInterval = time.Minute

// Greeting is the body of a heartbeat. Version 0.3.0 neither sends nor reads it.
type Greeting struct {
	// Exists records, for each guest that the sender has sent, whether it still has the guest.
	Exists map[string]bool `json:"exists,omitempty"`
	// Intents records, for each guest that it sends, whether that is meant to run.
	Intents map[string]site.Intent `json:"intents,omitempty"`
	// List asks for the restore points that the receiver has of this guest.
	List string `json:"list,omitempty"`
}

// heartbeat asks a site whether it has taken over: when the daemon starts, every minute, after a transfer, and when the
// greeting changes. It has its own connection, so transfers don't delay it.
type heartbeat struct {
	*client
	sent Greeting
	next backoff
}

func (h *heartbeat) tick(ctx context.Context, transferred bool) {
	err := errors.Join(h.reportUnchecked(ctx), h.noteRunning(ctx, h.to))
	if g := h.greeting(); transferred || time.Now().After(h.next.until) || !maps.Equal(g.Exists, h.sent.Exists) || !maps.Equal(g.Intents, h.sent.Intents) {
		h.sent = g
		if err = errors.Join(err, h.beat(ctx, g)); err == nil {
			h.next = backoff{until: time.Now().Add(heartbeatInterval)}
		} else {
			h.next = h.next.longer()
		}
	}
	if err = errors.Join(err, h.disconnectUnchecked(ctx)); err != nil && ctx.Err() == nil {
		h.deps.Log.Info("site heartbeat failed", zap.String("site", h.to.Name), zap.Error(err))
	}
}

func (h *heartbeat) greeting() Greeting {
	g := Greeting{Exists: map[string]bool{}}
	if h.deps.Node.Status().Leader == "" { // this host's view may be stale
		return g
	}
	for _, guest := range h.recorded(h.to) {
		_, g.Exists[guest] = h.sentAs(h.to, guest)
	}
	g.Intents = h.intents(h.to)
	return g
}

// beat sends one heartbeat and records the reply.
func (h *heartbeat) beat(ctx context.Context, g Greeting) error {
	answer, err := h.greet(ctx, g)
	reply, refusal := site.NoReply, refusedError{}
	if err == nil {
		reply = site.StandingBy
	} else if errors.As(err, &refusal) && refusal.TakenOver {
		reply = site.HasTakenOver
	}
	h.withContact(h.to, func(c *contact) { c.reply = reply })
	if reply == site.NoReply {
		return err
	}
	for a := range h.deps.Node.EachGuest() {
		taken := reply == site.HasTakenOver && h.covers(h.to, a)
		err := h.update(ctx, h.to, a.Guest, func(r *site.Record) {
			if taken && !r.TakenOver {
				r.Error = textfmt.Short(refusal.Error(), maxErrorLength)
				h.note(h.to, a.Guest, "failed", map[string]any{"error": r.Error})
			} else if r.TakenOver && !taken {
				r.Error = ""
			}
			r.TakenOver, r.Unchecked = taken, r.Unchecked && taken
		})
		if err != nil {
			return err
		}
	}
	var errs []error
	for guest := range g.Exists {
		if version, reported := answer.Versions[guest]; reported && version != h.record(h.to, guest).Listed {
			errs = append(errs, h.mirror(ctx, guest))
		}
	}
	return errors.Join(errs...)
}

// reportUnchecked records the guests that booted without a reply, which raises the alarm.
func (h *heartbeat) reportUnchecked(ctx context.Context) error {
	var guests []string
	h.withContact(h.to, func(c *contact) {
		if c.reply == site.StandingBy {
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
	defer l.http.CloseIdleConnections()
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
	if a.Refused != "" {
		return a
	}
	a.Encrypts = s.deps.Keyring.Keys().Enabled()
	if d := s.receiver(t.Name); g.Intents != nil {
		s.mu.Lock()
		d.intents = g.Intents
		s.mu.Unlock()
	}
	a.Points, a.Versions = t.Received(s.deps.Catalog.List(g.List)), map[string]string{}
	for guest := range g.Exists {
		a.Versions[guest] = site.Version(nil)
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout) // guests may be waiting for the answer
	defer cancel()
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

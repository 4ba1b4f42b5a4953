package sitesync

import (
	"context"
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/cluster/site"
)

// Heartbeats report which guests are meant to run, because a copy records that only as of its own time.

// sendsBack reports whether this cluster began to send to a site while it stood in for a failed one.
func (s *Sites) sendsBack(t *site.Site) bool {
	return t.Retains() && slices.ContainsFunc(s.all(), func(o site.Site) bool { return !o.TakenOver.IsZero() && o.TakenOver.Before(t.Since) })
}

// noteRunning records the guests that run while they are sent back. A failback starts them again.
func (s *Sites) noteRunning(ctx context.Context, t *site.Site) (err error) {
	if !s.sendsBack(t) {
		return nil
	}
	for _, guest := range s.guests(t) {
		if a, exists := s.deps.Node.Guest(guest); exists && !a.StoppedByOperator() {
			err = errors.Join(err, s.update(ctx, t, guest, func(r *site.Record) { r.Ran = true }))
		}
	}
	return err
}

// intents returns the intent for each guest that is or was sent to a site.
func (s *Sites) intents(t *site.Site) map[string]site.Intent {
	all := map[string]site.Intent{}
	for _, guest := range slices.Concat(s.guests(t), s.recorded(t)) {
		switch a, exists := s.sentAs(t, guest); {
		case !exists:
		case !a.StoppedByOperator() || s.record(t, guest).Restart:
			all[guest] = site.Running
		case s.record(t, guest).Ran && s.sendsBack(t):
			all[guest] = site.Returning
		default:
			all[guest] = site.Stopped
		}
	}
	return all
}

// reportedIntent returns a guest's intent from the last heartbeat, which may have come before the guest's first copy.
func (s *Sites) reportedIntent(t *site.Site, guest string) site.Intent {
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	return d.intents[guest]
}

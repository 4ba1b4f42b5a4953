package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	tendInterval = 2 * time.Second
	// A guest's start is checked every readyInterval, and every unreadyInterval while it would fail.
	readyInterval, unreadyInterval = time.Minute, 10 * time.Second
)

// tend maintains the standbys of a site on its receiving host.
func (s *Sites) tend(ctx context.Context, t *site.Site) {
	d := s.receiver(t.Name)
	var bytes int64
	var err error
	for _, guest := range s.recorded(t) {
		err = errors.Join(err, s.finishArrival(ctx, t, guest))
	}
	guests := s.deps.Standbys.Guests(t.Name)
	for _, guest := range guests {
		g, failed := s.deps.Standbys.Guest(t.Name, guest)
		if failed == nil {
			failed = s.tendGuest(ctx, t, guest, g)
			for _, used := range space.Used(g.Dir()) {
				bytes += int64(used)
			}
		}
		err = errors.Join(err, failed)
	}
	d.standbyBytes.Store(bytes)
	d.loaded.Store(true)
	if t.From.Standby && t.TakenOver.IsZero() && !s.Testing() { // a test takes memory that a failover would have
		s.checkReadiness(ctx, t, guests)
	}
	if err != nil && ctx.Err() == nil {
		s.deps.Log.Info("standby disks can't be maintained", zap.String("site", t.Name), zap.Error(err))
	}
}

func (s *Sites) tendGuest(ctx context.Context, t *site.Site, guest string, g *standby.Guest) error {
	r := s.record(t, guest)
	expired := !r.Deleted.IsZero() && t.Secret != "" && t.TakenOver.IsZero() && time.Since(r.Deleted).Seconds() > float64(t.From.KeepSeconds)
	if _, busy := s.deps.DiskJobs.Running(guest); !busy && r.Arriving == nil && (!t.From.Standby || !r.Taken.IsZero() || expired) {
		if err := g.Remove(); err != nil {
			return err
		}
		d := s.receiver(t.Name)
		s.mu.Lock()
		delete(d.standbys, guest)
		s.mu.Unlock()
		return s.update(ctx, t, guest, func(r *site.Record) { r.HasStandby = false })
	}
	s.withStandby(t, guest, func(st *standbyState) {
		p, _ := g.Point()
		st.setPoint(p)
	})
	waiting, err := s.prepareParked(ctx, t, guest)
	s.withStandby(t, guest, func(st *standbyState) {
		if st.preparing = waiting != "" || err != nil; err != nil {
			st.Problem = textfmt.Short(err.Error(), maxErrorLength)
		}
	})
	return nil
}

// checkReadiness plans a site failover if any guest's check is due, and records what would fail.
func (s *Sites) checkReadiness(ctx context.Context, t *site.Site, guests []string) {
	due, specs := s.receiver(t.Name).recheck.Swap(false), map[string]string{}
	for _, guest := range guests {
		g, err := s.deps.Standbys.Guest(t.Name, guest)
		if err != nil {
			continue
		}
		p, exists := g.Point()
		spec, _ := json.Marshal(p.Description.Spec) // it was decoded from JSON
		if _, busy := s.deps.DiskJobs.Running(guest); exists && !busy {
			s.withStandby(t, guest, func(st *standbyState) {
				if st.preparing {
					st.spec = ""
					return
				}
				specs[guest] = hash(string(spec))
				age := time.Since(st.checked)
				due = due || st.spec != specs[guest] || age > readyInterval || age > unreadyInterval && st.Problem != ""
			})
		}
	}
	operator := s.operator()
	if !due || operator == nil {
		return
	}
	var steps []Step
	for _, guest := range guests {
		if r := s.record(t, guest); specs[guest] != "" && r.Deleted.IsZero() {
			step, err := s.standbyStep(t, guest)
			if err != nil {
				step.Error = err.Error()
			}
			steps = append(steps, step)
		}
	}
	steps = operator.PlanFailover(ctx, t, t.From.Mapping, steps, "")
	if ctx.Err() != nil {
		return
	}
	for guest, spec := range specs {
		var problem string
		if i := slices.IndexFunc(steps, func(s Step) bool { return s.Guest == guest }); i >= 0 {
			problem = textfmt.Short(cmp.Or(steps[i].Error, steps[i].Obstacle), maxErrorLength)
		}
		s.withStandby(t, guest, func(st *standbyState) { st.Problem, st.checked, st.spec = problem, time.Now(), spec })
	}
}

package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
)

// AnswerMove answers a MoveRequest. A refusal is final: the sender starts the guests again.
func (s *Sites) AnswerMove(ctx context.Context, t *site.Site, q MoveRequest) Answer {
	d := s.receiver(t.Name)
	operator := s.operator()
	if operator == nil || !d.loaded.Load() || !d.moving.TryLock() {
		return Answer{Busy: true, Waiting: "the other site is busy"}
	}
	defer d.moving.Unlock()
	// An earlier request of this move may have been accepted, with a proposal whose outcome this daemon has not seen yet.
	if err := s.deps.Catalog.CatchUp(ctx); err != nil {
		return Answer{Busy: true, Waiting: "the other site has no quorum"}
	}
	now, err := s.Find(t.Name)
	if err != nil {
		return refused(err)
	}
	accepted := !q.Check && now.Move == q.ID && !now.TakenOver.IsZero()
	if report := s.ownReport(&now); accepted && report.Failover != nil {
		return Answer{Report: report}
	}
	if a := Greet(&now); a.Refused != "" && !accepted {
		return a
	}
	if !q.Check {
		s.stopTest()
	}
	steps, waiting, err := s.planMove(ctx, &now, q, accepted, operator)
	switch {
	case q.Check && err == nil:
		return Answer{Waiting: waiting}
	case q.Check:
		return refused(err)
	case !accepted && (err != nil || d.refusedMove == q.ID || d.doubtfulMove != q.ID && waiting != ""):
		if d.doubtfulMove == q.ID {
			return Answer{Busy: true}
		}
		d.refusedMove = q.ID // a delayed request must not succeed
		return refused(cmp.Or(err, errors.New(cmp.Or(waiting, "it has refused this move before"))))
	}
	for i := range steps {
		steps[i].downSince = q.StoppedAt
	}
	if now.Move = q.ID; s.Failover(ctx, now, steps, "site "+t.Name) != nil {
		d.doubtfulMove = q.ID // its proposal may still be committed
		return Answer{Busy: true}
	}
	return Answer{Report: s.ownReport(&now)}
}

// planMove returns an error unless all guests can start with all their writes. If the move has been accepted, it returns
// the steps that are left, whatever their outcome.
func (s *Sites) planMove(ctx context.Context, t *site.Site, q MoveRequest, accepted bool, operator Operator) (steps []Step, waiting string, err error) {
	if !q.Check && !raftstate.ValidGuestName(q.ID) || len(q.Guests) == 0 || len(q.Guests) > site.MaxGuests {
		return nil, "", errors.New("the move is invalid")
	}
	var done []Step
	for _, guest := range slices.Sorted(maps.Keys(q.Guests)) {
		if err := s.admitStandby(t, guest); err != nil {
			return nil, "", err
		}
		if r := s.record(t, guest); accepted && (!r.Taken.IsZero() || s.hasArrived(guest, r)) {
			done = append(done, Step{Taken: site.Taken{Guest: guest, Done: true}})
			continue
		}
		if a, exists := s.deps.Node.Guest(guest); !t.Retains() && !accepted && (!exists || !s.isParked(t, &a, "")) {
			return nil, "", fmt.Errorf("%s: %w", guest, errNotParked)
		}
		step, missing := s.standbyStep(t, guest)
		if step.Intent = site.Stopped; q.Guests[guest].Start {
			step.Intent = site.Running
		}
		s.catchUpHardware(ctx, t, guest) // a pending change takes effect when the guest stops
		preparing, failed := s.prepareParked(ctx, t, guest)
		switch {
		case accepted && missing != nil:
			step.Error = missing.Error()
		case accepted:
		case failed != nil:
			return nil, "", fmt.Errorf("%s: %w", guest, failed)
		case preparing != "":
			waiting = guest + ": " + preparing
			continue
		case q.Check && missing != nil:
			waiting = guest + ": " + missing.Error()
			continue
		case missing != nil || !q.Check && step.standbyID != q.Guests[guest].Standby:
			return nil, "", fmt.Errorf("the standby disks of %s lack its last changes", guest)
		}
		steps = append(steps, step)
	}
	steps = operator.PlanFailover(ctx, t, t.From.Mapping, steps, "site "+t.Name)
	for _, step := range steps {
		if s.Testing() { // its memory will be free
			step.Obstacle = ""
		}
		if why := cmp.Or(step.Error, step.Obstacle); why != "" && !accepted {
			return nil, "", fmt.Errorf("%s could not start there: %s", step.Guest, why)
		}
	}
	return append(done, steps...), waiting, nil
}

package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// caughtUp is how old the standbys may be when the guests are stopped, which bounds the last update.
	caughtUp = 20 * time.Second
	// giveUpAfter is how long the stopped guests wait for a link or an update that fails.
	giveUpAfter = 30 * time.Second
)

// MoveRequest asks a site to start guests from their standby disks. It can be repeated.
type MoveRequest struct {
	ID string `json:"id"`
	// Check only asks whether the guests could start.
	Check     bool                   `json:"check,omitempty"`
	Guests    map[string]MovingGuest `json:"guests"`
	StoppedAt time.Time              `json:"stopped_at,omitzero"`
}

// MovingGuest is a guest in a MoveRequest.
type MovingGuest struct {
	// Standby is the ID of the update that has all of its writes.
	Standby string `json:"standby,omitempty"`
	Start   bool   `json:"start,omitempty"`
}

// move returns the last move to a site, or nil.
func (s *Sites) move(t *site.Site) *site.Move {
	m, err := docstore.Read[site.Move](s.deps.Node.Document(site.MoveKind, t.Name))
	if err != nil || !m.Since.Equal(t.Since) {
		return nil
	}
	return &m
}

// changeMove changes a move, unless it has left the phase in which the caller saw it.
func (s *Sites) changeMove(ctx context.Context, t *site.Site, seen site.Move, change func(*site.Move)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d := s.deps.Node.Document(site.MoveKind, t.Name)
	m, err := docstore.Read[site.Move](d)
	if err != nil || m.ID != seen.ID || m.Phase != seen.Phase {
		return errdefs.Errorf("the move has just changed: see `pollux site list`")
	}
	before := m
	if change(&m); m == before {
		return nil
	}
	if m.Phase != before.Phase {
		m.Waiting = ""
	}
	if err = s.deps.Node.Post(ctx, d, m, ""); err == nil && m.Phase != before.Phase {
		detail := map[string]any{"id": m.ID, "phase": string(m.Phase)}
		if m.Error != "" {
			detail["error"] = m.Error
		}
		s.note(t, "", "move", detail)
	}
	return err
}

// moving returns the guests that a move takes to a site.
func (s *Sites) moving(t *site.Site) (all []raftstate.Assignment) {
	for _, guest := range s.guests(t) {
		if a, exists := s.deps.Node.Guest(guest); exists && (!s.record(t, guest).TakenOver || s.record(t, guest).Restart) {
			all = append(all, a)
		}
	}
	return all
}

// CheckMove returns the guests that would move to a site. It contacts the site now, while the user can still see an error.
func (s *Sites) CheckMove(ctx context.Context, t *site.Site) (guests []string, err error) {
	m, all := s.move(t), s.moving(t)
	for _, a := range all {
		switch guests = append(guests, a.Guest); {
		case a.Suspended.Active():
			return nil, errdefs.Errorf("%s is suspended, and its memory can't be moved: resume or stop it first", a.Guest)
		case !a.Spec.HasWritableDisk():
			return nil, errdefs.Errorf("%s has no writable disk, and so no standby: send the site only other guests", a.Guest)
		}
	}
	switch {
	case t.To == nil && t.TakenOver.IsZero():
		return nil, errdefs.Errorf("the guests run at %s: run this command there", t.Name)
	case t.To == nil:
		return nil, errdefs.Errorf("%s has not offered to take its guests back yet. It does so within seconds if its hosts are up, "+
			"one has an api_address, its token is valid, and this site keeps standby disks", t.Name)
	case s.deps.Identity.Role() != pki.RoleHost:
		return nil, errdefs.Errorf("a witness has no contact with other sites: run this command on a host")
	case m.Active():
		return guests, nil
	case len(all) == 0:
		return nil, errdefs.Errorf("no guest that is sent to %s runs here", t.Name)
	}
	q := MoveRequest{Check: true, Guests: map[string]MovingGuest{}}
	for _, a := range all {
		q.Guests[a.Guest] = MovingGuest{Start: !a.StoppedByOperator()}
	}
	l := newClient(s, t)
	defer l.http.CloseIdleConnections()
	if _, err := l.askMove(ctx, q); err != nil {
		return nil, errdefs.Errorf("%w", err)
	}
	return guests, nil
}

// Resume starts the updates of a paused return link.
func (s *Sites) Resume(ctx context.Context, t site.Site, operator string) error {
	if !t.Paused {
		return nil
	}
	t.Paused = false
	return s.change(ctx, t.Name, &t, operator, "send-to-site", map[string]any{"settings": t.Settings})
}

// Move begins a planned move, or makes this host continue the one in progress. It does not wait.
func (s *Sites) Move(ctx context.Context, t site.Site, operator string) error {
	if err := s.deps.Operators.Record(ctx, operator, "", "move-to-site", map[string]any{"site": t.Name}); err != nil {
		return err
	}
	if err := s.Resume(ctx, t, operator); err != nil {
		return err
	}
	d := s.deps.Node.Document(site.MoveKind, t.Name)
	if m := s.move(&t); m.Active() {
		return s.changeMove(ctx, &t, *m, func(m *site.Move) { m.Host = s.deps.Config.Name })
	}
	return s.deps.Node.Post(ctx, d, site.Move{
		ID: consensus.NewID(), Host: s.deps.Config.Name, Operator: operator, Since: t.Since, Began: time.Now().UTC(), Index: s.deps.Node.Applied(), Phase: site.Syncing,
	}, operations.Name(operator))
}

// CheckCancelMove returns an error unless a move can still be given up.
func (s *Sites) CheckCancelMove(t *site.Site) (site.Move, error) {
	switch m := s.move(t); {
	case !m.Active():
		return site.Move{}, errdefs.Errorf("no move to %s is in progress", t.Name)
	case m.Phase == site.HandingOver:
		return *m, errdefs.Errorf("%s may already be starting the guests, so the move can't be cancelled. It continues when the link is back. "+
			"If that site is off and stays off, run `pollux site remove %s` and start the guests", t.Name, t.Name)
	default:
		return *m, nil
	}
}

// CancelMove gives up a move, and starts the guests that it has stopped.
func (s *Sites) CancelMove(ctx context.Context, t *site.Site, m site.Move, operator string) error {
	if err := s.deps.Operators.Record(ctx, operator, "", "cancel-site-move", map[string]any{"site": t.Name}); err != nil {
		return err
	}
	return s.changeMove(ctx, t, m, func(m *site.Move) {
		if m.Phase, m.Error = site.Restarting, "it was cancelled by "+operations.Name(operator); !s.alive(m.Host) {
			m.Host = s.deps.Config.Name
		}
	})
}

func (l *client) askMove(ctx context.Context, q MoveRequest) (Answer, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return Answer{}, err
	}
	return l.post(ctx, "move", body)
}

// mover carries out a move. Each step can be repeated, by another daemon too.
type mover struct {
	*client
	failing time.Time // since when stopped guests have waited for something that fails
}

func (v *mover) tick(ctx context.Context) {
	m, operator := v.move(v.to), v.operator()
	if !m.Active() || operator == nil || m.Host != v.deps.Config.Name {
		return
	}
	step := map[site.Phase]func(context.Context, site.Move, Operator) error{
		site.Syncing: v.sync, site.Stopping: v.stop, site.HandingOver: v.handOver, site.Restarting: v.restart,
	}[m.Phase]
	if step == nil {
		return
	}
	if err := step(ctx, *m, operator); err != nil && ctx.Err() == nil {
		v.deps.Log.Info("a site move is delayed", zap.String("site", v.to.Name), zap.Error(err))
		_ = v.wait(ctx, *m, err.Error()) // it has been logged
	}
}

func (v *mover) wait(ctx context.Context, m site.Move, what string) error {
	return v.changeMove(ctx, v.to, m, func(m *site.Move) { m.Waiting = textfmt.Short(what, maxErrorLength) })
}

func (v *mover) giveUp(ctx context.Context, m site.Move, why string) error {
	return v.changeMove(ctx, v.to, m, func(m *site.Move) { m.Phase, m.Error = site.Restarting, textfmt.Short(why, maxErrorLength) })
}

// isFinal reports whether the other site has refused a move, and will not carry it out.
func isFinal(err error) bool {
	refusal, is := errors.AsType[refusedError](err)
	return is && refusal.status == http.StatusOK
}

// sync waits until stopping the guests is all that is left to do.
func (v *mover) sync(ctx context.Context, m site.Move, _ Operator) error {
	q, report := MoveRequest{Check: true, Guests: map[string]MovingGuest{}}, v.report(v.to)
	for _, a := range v.moving(v.to) {
		switch state := report.Standby[a.Guest]; {
		case state.Error != "":
			return v.wait(ctx, m, a.Guest+": "+state.Error)
		case state.ID == "" || state.Index < m.Index || time.Since(state.Time) > caughtUp:
			return v.wait(ctx, m, "sending the changes of "+a.Guest)
		}
		q.Guests[a.Guest] = MovingGuest{Start: a.Desired == raftstate.DesiredRunning}
	}
	switch a, err := v.askMove(ctx, q); {
	case isFinal(err):
		return v.giveUp(ctx, m, err.Error())
	case err != nil:
		return err
	case a.Waiting != "":
		return v.wait(ctx, m, a.Waiting)
	}
	v.failing = time.Time{}
	return v.changeMove(ctx, v.to, m, func(m *site.Move) { m.Phase, m.StoppedAt = site.Stopping, time.Now().UTC() })
}

// stop shuts the guests down in the reverse of their start order, and waits for their last changes.
func (v *mover) stop(ctx context.Context, m site.Move, operator Operator) error {
	all, running := v.moving(v.to), map[string][]string{}
	for _, a := range all {
		if a.Runs() || a.Desired != raftstate.DesiredStopped {
			running[a.Guest] = a.Spec.StartAfter
		}
	}
	next, waiting, failure := site.StopNext(running), "", ""
	report := v.report(v.to)
	for _, a := range all {
		state := report.Standby[a.Guest]
		if a.Desired != raftstate.DesiredStopped && slices.Contains(next, a.Guest) {
			if err := v.update(ctx, v.to, a.Guest, func(r *site.Record) { r.Restart = true }); err != nil {
				return err
			}
			if err := operator.Stop(ctx, a.Guest, m.Operator); err != nil {
				return err
			}
		}
		if _, runs := running[a.Guest]; runs {
			waiting = "shutting down " + strings.Join(next, ", ")
		} else if !state.Unchanged(&a, v.deps.Cluster) || state.Index < m.Index {
			waiting = cmp.Or(waiting, "sending the last changes of "+a.Guest)
		} else {
			continue
		}
		if state.Error != "" {
			failure = a.Guest + ": " + state.Error
		}
	}
	if v.failing = cmp.Or(v.failing, time.Now()); failure == "" {
		v.failing = time.Time{}
	} else if time.Since(v.failing) > giveUpAfter {
		return v.giveUp(ctx, m, failure)
	}
	if waiting != "" {
		return v.wait(ctx, m, waiting)
	}
	return v.changeMove(ctx, v.to, m, func(m *site.Move) { m.Phase = site.HandingOver })
}

// handOver asks the other site to start the guests until it has answered for good.
func (v *mover) handOver(ctx context.Context, m site.Move, _ Operator) error {
	q, all := MoveRequest{ID: m.ID, StoppedAt: m.StoppedAt, Guests: map[string]MovingGuest{}}, map[string]raftstate.Assignment{}
	var asked bool
	if v.withContact(v.to, func(c *contact) { asked = c.report.Standby != nil }); !asked {
		return v.wait(ctx, m, "the other site has not responded")
	}
	for _, guest := range v.guests(v.to) {
		if a, exists := v.deps.Node.Guest(guest); exists {
			moving := MovingGuest{Start: v.record(v.to, guest).Restart}
			if state, _ := v.standbyOf(v.to, guest); state.Unchanged(&a, v.deps.Cluster) {
				moving.Standby = state.ID // otherwise the site refuses, unless it has accepted this move already
			}
			q.Guests[guest], all[guest] = moving, a
		}
	}
	a, err := v.askMove(ctx, q)
	switch {
	case isFinal(err):
		return v.giveUp(ctx, m, err.Error())
	case err != nil || a.Busy || slices.ContainsFunc(a.Report.Failover, site.Taken.Waits):
		return err
	}
	var failures []string
	for _, g := range a.Report.Failover {
		if g.Error != "" {
			failures = append(failures, g.Guest+": "+g.Error)
		}
	}
	for _, guest := range slices.Sorted(maps.Keys(all)) {
		err := v.update(ctx, v.to, guest, func(r *site.Record) {
			r.TakenOver, r.Kept, r.Restart, r.Error = true, new(all[guest].Term), false, ""
		})
		if err != nil {
			return err
		}
	}
	v.changed.Store(true)
	return v.changeMove(ctx, v.to, m, func(m *site.Move) {
		if m.Phase = site.Moved; failures != nil {
			m.Error = textfmt.Short(fmt.Sprintf("run `pollux site takeover` there for the rest: %s", strings.Join(failures, "; ")), maxErrorLength)
		}
	})
}

// restart starts the guests that the move has stopped.
func (v *mover) restart(ctx context.Context, m site.Move, operator Operator) error {
	for _, guest := range v.recorded(v.to) {
		a, exists := v.deps.Node.Guest(guest)
		if !v.record(v.to, guest).Restart {
			continue
		}
		if exists && a.Desired == raftstate.DesiredStopped {
			if a.Runs() { // it would stop after all
				return v.wait(ctx, m, "shutting down "+guest)
			}
			if err := operator.Start(ctx, guest, m.Operator); err != nil {
				return err
			}
		}
		if err := v.update(ctx, v.to, guest, func(r *site.Record) { r.Restart = false }); err != nil {
			return err
		}
	}
	return v.changeMove(ctx, v.to, m, func(m *site.Move) { m.Phase = site.Aborted })
}

package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// windowLevel is the cluster level at which every leader honors windows.
	windowLevel = 3
	// windowStepTimeout limits one step.
	windowStepTimeout = 30 * time.Second
	// maxProblemBytes limits the refusal text that a window stores.
	maxProblemBytes = 2000

	opBeginMaintenance, opEndMaintenance = "maintenance of a host begins", "maintenance of a host ends"
)

// CheckWindow returns an error if maintenance can't be planned for a host, and otherwise warnings about what may keep
// it from starting.
func (m *Members) CheckWindow(ctx context.Context, name string, w maintenanceplan.Window) (warnings []string, err error) {
	if err := m.checkWindowSupport(name); err != nil {
		return nil, err
	}
	if work, is := m.deps.Quarantine.Maintenance(name); is && work.Timed {
		return nil, fmt.Errorf("%w: a host has one window at a time, and that of %s is open; `pollux host maintenance on %s --until TIME` moves its end",
			errdefs.ErrRefused, name, textfmt.Shell(name))
	}
	if _, err := m.CheckMaintenance(ctx, name); err != nil {
		warnings = append(warnings, "it could not start now: "+reason(err))
	}
	for _, d := range m.deps.Node.Documents(maintenanceplan.WindowKind) {
		if other := maintenanceplan.WindowOf(d); other != nil && d.Name != name && other.Overlaps(&w) {
			warnings = append(warnings, fmt.Sprintf("maintenance of %s is planned %s: if the cluster can't spare both hosts, one waits for the other", d.Name, other.Span()))
		}
	}
	return append(warnings, m.PlanWarningsWithout(ctx, name)...), nil
}

func (m *Members) checkWindowSupport(name string) error {
	if err := m.deps.Node.CheckLevel(windowLevel); err != nil {
		return err
	}
	return m.checkIsHost(name)
}

func reason(err error) string {
	return textfmt.Short(strings.TrimPrefix(err.Error(), errdefs.ErrRefused.Error()+": "), maxProblemBytes)
}

// PlanWindow sets or replaces a host's window.
func (m *Members) PlanWindow(ctx context.Context, name string, w maintenanceplan.Window) error {
	old := m.deps.Node.Document(maintenanceplan.WindowKind, name)
	detail := map[string]any{"name": name, "note": w.Note, "begins": w.From.UTC().Format(time.RFC3339), "ends": w.Until.UTC().Format(time.RFC3339), "before": old.Body}
	if err := m.deps.Operators.Record(ctx, w.By, "", "plan maintenance", detail); err != nil {
		return err
	}
	return m.deps.Node.Post(ctx, old, w, w.By)
}

// CheckEndAt returns an error if the maintenance that a host is about to enter can't have an end time.
func (m *Members) CheckEndAt(name string) error {
	if w := maintenanceplan.WindowOf(m.deps.Node.Document(maintenanceplan.WindowKind, name)); w != nil && time.Now().Before(w.From) {
		return fmt.Errorf("%w: a host has one window at a time, and that of %s is planned %s; `pollux host maintenance cancel %s` cancels it",
			errdefs.ErrRefused, name, w.Span(), textfmt.Shell(name))
	}
	return m.checkWindowSupport(name)
}

// EndAt makes a host's current maintenance end with a window. After an error it stays open-ended.
func (m *Members) EndAt(ctx context.Context, name string, w maintenanceplan.Window) error {
	work := m.deps.Node.Document(maintenance.Kind, name)
	if err := m.PlanWindow(ctx, name, w); err != nil {
		return err
	}
	return m.deps.Node.Post(ctx, work, maintenance.Body{Note: w.Note, Timed: true}, w.By)
}

// CheckCancelWindow returns the window of a host, or an error if there is none to cancel.
func (m *Members) CheckCancelWindow(name string) (*maintenanceplan.Window, error) {
	w := maintenanceplan.WindowOf(m.deps.Node.Document(maintenanceplan.WindowKind, name))
	switch work, is := m.deps.Quarantine.Maintenance(name); {
	case w == nil:
		return nil, fmt.Errorf("%w: no maintenance of %s is planned", errdefs.ErrRefused, name)
	case is && work.Timed:
		return nil, fmt.Errorf("%w: the maintenance of %s has started, and work may be in progress; `pollux host maintenance off %s` ends it",
			errdefs.ErrRefused, name, textfmt.Shell(name))
	}
	return w, nil
}

// CancelWindow removes a window that has not started.
func (m *Members) CancelWindow(ctx context.Context, name, operator string) error {
	old := m.deps.Node.Document(maintenanceplan.WindowKind, name)
	if err := m.deps.Operators.Record(ctx, operator, "", "call maintenance off", map[string]any{"name": name, "before": old.Body}); err != nil {
		return err
	}
	return m.deps.Node.Post(ctx, old, nil, operations.Name(operator))
}

// closeWindow removes the window that would restart a host's maintenance as soon as an operator has ended it. A future
// window is kept.
func (m *Members) closeWindow(ctx context.Context, name string) error {
	d := m.deps.Node.Document(maintenanceplan.WindowKind, name)
	work, _ := m.deps.Quarantine.Maintenance(name)
	if w := maintenanceplan.WindowOf(d); w == nil || !work.Timed && !w.Due(time.Now()) {
		return nil
	}
	return m.deps.Node.Post(ctx, d, nil, "")
}

// AdvanceWindows starts and ends the maintenance that is due, if this member is the leader.
func (m *Members) AdvanceWindows(ctx context.Context) (err error) {
	hosts := map[string]bool{}
	for _, d := range append(m.deps.Node.Documents(maintenanceplan.WindowKind), m.deps.Node.Documents(maintenance.Kind)...) {
		if !hosts[d.Name] && m.deps.Node.Status().Leader == m.deps.Host {
			hosts[d.Name], err = true, errors.Join(err, m.advanceWindow(ctx, d.Name))
		}
	}
	return err
}

// advanceWindow takes the next step for a host. Each post replaces the document version that the step was decided on,
// so it is refused if an operator or another leader has changed that first.
func (m *Members) advanceWindow(ctx context.Context, name string) error {
	quit := ctx.Done()
	ctx, cancel := context.WithTimeout(ctx, windowStepTimeout)
	defer cancel()
	// Read in this order, because a window is posted before its maintenance becomes timed.
	working := m.deps.Node.Document(maintenance.Kind, name)
	planned := m.deps.Node.Document(maintenanceplan.WindowKind, name)
	w := maintenanceplan.WindowOf(planned)
	var work *maintenance.Host
	if h, is := maintenance.Of(working); is {
		work = &h
	}
	step := maintenanceplan.Decide(w, work, time.Now())
	if _, member := m.deps.Node.Member(name); !member && w != nil {
		step = maintenanceplan.Forget
	}
	switch step {
	case maintenanceplan.Begin:
		return m.beginWindow(ctx, quit, *w, planned, working)
	case maintenanceplan.End:
		return m.deps.Operators.RunPlanned(ctx, work.By, opEndMaintenance, map[string]any{"name": name}, operations.Done, func(ctx context.Context) error {
			if w != nil {
				if err := m.deps.Node.Post(ctx, planned, nil, ""); err != nil {
					return err
				}
			}
			return m.deps.Node.Post(ctx, working, nil, "")
		})
	case maintenanceplan.Miss:
		w.Missed = true
		if err := m.deps.Node.Post(ctx, planned, w, ""); err != nil {
			return err
		}
		m.deps.Operators.RecordSkipped(w.By, opBeginMaintenance, map[string]any{"name": name}, operations.Failed, "its window has ended: "+w.StartProblem(time.Now()))
	case maintenanceplan.Forget:
		return m.deps.Node.Post(ctx, planned, nil, "")
	case maintenanceplan.Wait:
	}
	return nil
}

// beginWindow puts a host into maintenance by the same rules as an operator's request, or publishes why it can't.
func (m *Members) beginWindow(ctx context.Context, quit <-chan struct{}, w maintenanceplan.Window, planned, working docstore.Document) error {
	name := planned.Name
	detail := map[string]any{"name": name, "note": w.Note}
	outcomes, err := m.CheckMaintenance(ctx, name)
	if err == nil {
		if m.deps.Node.Document(maintenanceplan.WindowKind, name).Version != planned.Version {
			return nil // it was cancelled or moved while the hosts were queried
		}
		err = m.deps.Operators.RunPlanned(ctx, w.By, opBeginMaintenance, detail, operations.Begun, func(ctx context.Context) error {
			m.deps.Operators.RecordForGuests(ctx, m.deps.Operators.Self(), guestsOf(outcomes), opBeginMaintenance, detail)
			err := m.deps.Node.Post(ctx, working, maintenance.Body{Note: w.Note, Timed: true}, w.By)
			if err == nil {
				task := m.deps.Operators.Start(ctx, tasks.Maintenance.Task(opBeginMaintenance, "", name))
				task.Follow(quit, func() (bool, error) { return m.Evacuated(name) })
			}
			return err
		})
	}
	if err == nil || w.Problem == reason(err) {
		return err
	}
	first := w.Problem == ""
	if w.Problem = reason(err); m.deps.Node.Post(ctx, planned, w, "") == nil && first {
		m.deps.Operators.RecordSkipped(w.By, opBeginMaintenance, detail, operations.Refused, w.Problem)
	}
	return err
}

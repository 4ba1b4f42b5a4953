package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// CheckMaintenance returns what would happen to the guests of a host in maintenance. It returns an error if a guest
// would lose its last good copy, or the cluster needs the host's vote.
func (m *Members) CheckMaintenance(ctx context.Context, name string) ([]maintenance.GuestOutcome, error) {
	if err := m.checkIsHost(name); err != nil {
		return nil, err
	}
	hosts := m.deps.Reports.All(ctx, peers.ResponseTimeout)
	if err := m.checkQuorumWithout(hosts, name); err != nil {
		return nil, err
	}
	outcomes := maintenance.Evaluate(maintenance.Facts{
		Host: name, Guests: m.deps.Node.Guests(), Pooled: m.deps.Pool.Reprotectable(ctx, name),
		Responds: func(host string) bool { _, answers := hosts[host]; return answers },
		FailoverProblem: func(a raftstate.Assignment) string {
			if h := m.deps.Reports.Health(a); !health.CanFailOver(h.State) {
				return h.Sentence()
			}
			return ""
		},
		Ineligible: func(a raftstate.Assignment, host string) string { return m.deps.Admission.Ineligible(ctx, a, host) },
		Closed: func(host string) string {
			return m.deps.Quarantine.Ineligible(raftstate.Assignment{}, host, eligibility.Departure)
		},
	})
	if all := problems(outcomes); all != "" {
		return outcomes, fmt.Errorf("%w: %s has the last good copy of a guest that should run. %s", errdefs.ErrRefused, name, all)
	}
	for other := range hosts { // a host in maintenance may be switched off at any time
		if _, inMaintenance := m.deps.Quarantine.Maintenance(other); inMaintenance && other != name {
			delete(hosts, other)
		}
	}
	return outcomes, m.checkQuorumWithout(hosts, name)
}

// maxProblems is how many guests a refusal names, since a host may have thousands.
const maxProblems = 10

// problems describes the guests that would lose their last good copy, or returns "".
func problems(outcomes []maintenance.GuestOutcome) string {
	var all []string
	more := 0
	for _, f := range outcomes {
		switch {
		case f.Problem == "":
		case len(all) == maxProblems:
			more++
		default:
			all = append(all, fmt.Sprintf("guest %s: %s", f.Guest, f.Problem))
		}
	}
	if more > 0 {
		all = append(all, fmt.Sprintf("The same is true of %d more", more))
	}
	return strings.Join(all, ". ")
}

func (m *Members) checkIsHost(name string) error {
	is, ok := m.deps.Node.Member(name)
	switch {
	case !ok:
		return errdefs.NoMember(name)
	case is.Role != pki.RoleHost:
		return fmt.Errorf("%w: %s is a witness and runs no guests: it may be switched off as long as the cluster has quorum without it", errdefs.ErrRefused, name)
	}
	return nil
}

// checkQuorumWithout refuses maintenance of a host whose vote the others need. hosts has the members that respond.
func (m *Members) checkQuorumWithout(hosts map[string]peers.HostInfo, name string) error {
	var votes eligibility.Votes
	for _, v := range m.deps.Node.Status().Voters {
		if _, answers := hosts[v.Name]; v.Voter {
			votes = append(votes, eligibility.Vote{Name: v.Name, Responding: answers || v.Name == name})
		}
	}
	unresponsive := votes.Names(false)
	switch {
	case votes.Without(name).HasQuorum():
		return nil
	case len(unresponsive) > 0:
		return fmt.Errorf("%w: while %s is off there is no quorum, because %s is not responding or is in maintenance: bring that back first", errdefs.ErrRefused, name, strings.Join(unresponsive, ", "))
	}
	return fmt.Errorf("%w: while %s is off there is no quorum: add a witness first (`pollux token NAME --role witness`)", errdefs.ErrRefused, name)
}

// BeginMaintenance evacuates a host, and keeps guests away until EndMaintenance. It does not wait for the evacuation.
// Calling it again changes the note, and removes the end time that a window has set.
func (m *Members) BeginMaintenance(ctx context.Context, name, note, operator string) ([]maintenance.GuestOutcome, error) {
	outcomes, err := m.CheckMaintenance(ctx, name)
	if err != nil {
		return outcomes, err
	}
	if err := m.deps.Operators.Record(ctx, operator, "", opBeginMaintenance, map[string]any{"name": name, "note": note}); err != nil {
		return nil, err
	}
	m.deps.Operators.RecordForGuests(ctx, operator, guestsOf(outcomes), opBeginMaintenance, map[string]any{"name": name, "note": note})
	return outcomes, m.deps.Node.Post(ctx, m.deps.Node.Document(maintenance.Kind, name), maintenance.Body{Note: note}, operations.Name(operator))
}

func guestsOf(outcomes []maintenance.GuestOutcome) (guests []string) {
	for _, f := range outcomes {
		guests = append(guests, f.Guest)
	}
	return guests
}

// CheckEndMaintenance returns an error if the host is not in maintenance.
func (m *Members) CheckEndMaintenance(name string) error {
	if _, is := m.deps.Quarantine.Maintenance(name); is {
		return nil // even if the host was removed meanwhile
	}
	if _, ok := m.deps.Node.Member(name); !ok {
		return errdefs.NoMember(name)
	}
	if out := m.deps.Quarantine.Ineligible(raftstate.Assignment{}, name, eligibility.NewReplica); out != "" {
		return fmt.Errorf("%w: %s is not in maintenance. But %s", errdefs.ErrRefused, name, out)
	}
	return fmt.Errorf("%w: %s is not in maintenance", errdefs.ErrRefused, name)
}

// EndMaintenance lets a host have guests again.
func (m *Members) EndMaintenance(ctx context.Context, name, operator string) error {
	if err := m.CheckEndMaintenance(name); err != nil {
		return err
	}
	if err := m.deps.Operators.Record(ctx, operator, "", opEndMaintenance, map[string]any{"name": name}); err != nil {
		return err
	}
	work := m.deps.Node.Document(maintenance.Kind, name)
	if err := m.closeWindow(ctx, name); err != nil {
		return err
	}
	err := m.deps.Node.Post(ctx, work, nil, operations.Name(operator))
	if _, still := m.deps.Quarantine.Maintenance(name); !still && (errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrOutdated)) {
		return nil // the leader found the window gone, and ended it first
	}
	return err
}

// RunningGuests returns the guests that still run on a host.
func (m *Members) RunningGuests(name string) (guests []string) {
	for a := range m.deps.Node.EachGuest() {
		if a.Runs() && a.Primary.Host == name && !a.IsGone(a.Primary) {
			guests = append(guests, textfmt.Text(a.Guest))
		}
	}
	return guests
}

// Evacuated reports whether all guests have left a host. It fails if the maintenance ends before that.
func (m *Members) Evacuated(name string) (bool, error) {
	empty := len(m.RunningGuests(name)) == 0
	if _, is := m.deps.Quarantine.Maintenance(name); !is && !empty {
		return false, operations.ErrSuperseded
	}
	return empty, nil
}

// Package membership decides which machines may join a cluster, and removes members: one that is no longer needed, one
// that was stolen or compromised, and a host that another one replaces.
//
// The daemon has one Members. Before each operation the API calls its check, which an operator can also run as a dry
// run.
//
//	a token is issued or used -> Token, Admit
//	an operator's request     -> Remove, Revoke, Replace, Readmit
//
// Invariants: No machine replaces a live member. Remove never loses a guest's only copy, the quorum or the CA's key.
// Restore points that would be lost, and what Revoke or an operator's assertion may lose, are listed beforehand.
package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// guestsPerEvent keeps an event far below audit.MaxLine.
const guestsPerEvent = 40

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host       string // the daemon's own
	Address    string // at which machines join
	Issuer     *pki.Issuer
	Events     *audit.Log
	Operators  *operations.Log
	Node       *consensus.Node
	Gossip     *gossip.List
	Client     *rpc.Client
	Reports    *peers.Reports
	Quarantine *quarantine.Quarantine
	Admission  *admission.Hosts
	Control    *guests.Control
	Relocator  *guests.Relocator
	Pool       Pool
	Backups    *backupjobs.Jobs
	Catalog    *catalog.Catalog

	// Others lists the other members at their newest addresses.
	Others func() []pki.Seed
}

// Pool gives access to the guests whose hosts the cluster chooses. Package scheduler implements it.
type Pool interface {
	// Reprotectable returns a function that reports whether a guest would get a replica on another host if this one
	// were gone.
	Reprotectable(ctx context.Context, host string) func(guest string) bool
	// Replacements returns a function that chooses, for one guest after the other, its new host when old is replaced
	// with by.
	Replacements(ctx context.Context, old, by string) func(guest string) string
	// Replacing waits for a move in progress, and prevents others from starting until done is called.
	Replacing(ctx context.Context, host string) (done func(), err error)
}

// Members changes the cluster's membership.
type Members struct{ deps Deps }

// New returns a Members.
func New(p Deps) *Members { return &Members{p} }

// CheckRemove returns an error if a member can't be removed.
func (m *Members) CheckRemove(ctx context.Context, name string) error {
	if _, ok := m.deps.Node.Member(name); !ok {
		return errdefs.NoMember(name)
	}
	all := m.deps.Node.Guests()
	for _, a := range all {
		if a.Runs() && (a.Primary.Host == name && !a.IsGone(a.Primary) || a.Replica.Host == name && !a.IsGone(a.Replica)) {
			return fmt.Errorf("%w: %s holds a copy of guest %s (%s): %s. If the machine is permanently lost, run `pollux member revoke %s`", errdefs.ErrRefused, name, a.Guest, a.ReportedMode(), removalAdvice(a, name), textfmt.Shell(name))
		}
	}
	for _, a := range all {
		if why, out := m.uniqueData(ctx, a, name); why != "" {
			return fmt.Errorf("%w: guest %s: %s. %s. If %s is permanently lost, run `pollux member revoke %s`", errdefs.ErrRefused, a.Guest, why, out, name, textfmt.Shell(name))
		}
	}
	hosts := m.deps.Reports.All(ctx, peers.ResponseTimeout)
	if hasOnlyCAKey(hosts, name) {
		return fmt.Errorf("%w: %s has the CA's key, and no copy is confirmed: without it no member can join; "+
			"save a copy (see `pollux cert confirm`), or, if the machine is permanently lost, run `pollux member revoke %s`",
			errdefs.ErrRefused, name, textfmt.Shell(name))
	}
	return m.checkQuorumAfterRemoval(hosts, name)
}

// removalAdvice explains how to take a host that holds a copy away from a running guest.
func removalAdvice(a raftstate.Assignment, host string) string {
	others := slices.DeleteFunc(slices.Clone(a.Spec.Hosts), func(h string) bool { return h == host })
	if len(others) == 0 {
		return fmt.Sprintf("give it another host first (`pollux guest hosts %s %s,NEW`)", textfmt.Shell(a.Guest), textfmt.Shell(host))
	}
	leave := fmt.Sprintf("remove the host from it (`pollux guest hosts %s %s`), or replace the host for all guests (`pollux member replace %s NEW`)",
		textfmt.Shell(a.Guest), textfmt.Shell(strings.Join(others, ",")), textfmt.Shell(host))
	if a.Primary.Host == host {
		leave = fmt.Sprintf("switch it over (`pollux guest switchover %s`), then ", textfmt.Shell(a.Guest)) + leave
	}
	return leave
}

// uniqueData describes what only this host has of a guest, and how to change that. It returns "" if there is nothing.
func (m *Members) uniqueData(ctx context.Context, a raftstate.Assignment, host string) (why, advice string) {
	leaves := func(h string) bool { return h == host }
	switch {
	case !slices.Contains(a.Spec.Hosts, host):
		return "", ""
	case len(a.Spec.Hosts) == 1:
		why = host + " is its only host"
	default:
		why = raftstate.NeedsHost(a, leaves)
	}
	if why != "" && (a.Runs() || a.Term > 0 && a.Spec.HasWritableDisk()) {
		return why, m.deps.Admission.RemovalAdvice(a, leaves)
	}
	if only := m.deps.Admission.OnlyImage(ctx, a, leaves); only != "" {
		return "it was never started, and its initial image may exist only on " + only, "Copy that to another of its hosts, or delete the guest"
	}
	if why == "" && a.CurrentDisk.Host == host && !a.Runs() {
		why = "it starts on " + host
	}
	if why == "" {
		return "", ""
	}
	others := slices.DeleteFunc(slices.Clone(a.Spec.Hosts), leaves)
	if len(others) == 0 {
		others = []string{"HOST"}
	}
	return why, fmt.Sprintf("Nothing is lost if it gets other hosts: `pollux guest hosts %s %s`", textfmt.Shell(a.Guest), textfmt.Shell(strings.Join(others, ",")))
}

// hasOnlyCAKey reports whether certificates could no longer be signed without a member, according to the members that
// respond.
func hasOnlyCAKey(hosts map[string]peers.HostInfo, member string) bool {
	if c := hosts[member].Certificate; c == nil || !c.Issuer {
		return false
	}
	for name, h := range hosts {
		if c := h.Certificate; c != nil && (c.Copy != nil || c.Issuer && name != member) {
			return false
		}
	}
	return true
}

// checkQuorumAfterRemoval refuses to remove a member whose vote the others need. hosts has the members that respond.
func (m *Members) checkQuorumAfterRemoval(hosts map[string]peers.HostInfo, name string) error {
	voters, unresponsive := votersWithout(m.deps.Node.Status().Voters, hosts, name)
	switch {
	case voters == 0 && len(m.deps.Node.Members()) > 1:
		return fmt.Errorf("%w: %s is the only voter, and the others can't continue without it: add one more member first, so that all three vote", errdefs.ErrRefused, name)
	case voters == 0 || voters-len(unresponsive) > voters/2:
		return nil
	}
	return fmt.Errorf("%w: without %s there is no quorum: %s, whose vote would be needed, is not responding. Switch it on, or, if it is permanently lost, run `pollux member remove %s` first",
		errdefs.ErrRefused, name, strings.Join(unresponsive, ", "), textfmt.Shell(unresponsive[0]))
}

// votersWithout returns how many voters are left without a member, and those of them that don't respond.
func votersWithout(all []consensus.Voter, hosts map[string]peers.HostInfo, name string) (voters int, unresponsive []string) {
	for _, v := range all {
		if !v.Voter || v.Name == name {
			continue
		}
		voters++
		if _, answers := hosts[v.Name]; !answers {
			unresponsive = append(unresponsive, v.Name)
		}
	}
	return voters, unresponsive
}

// Remove permanently removes a member from the cluster.
func (m *Members) Remove(ctx context.Context, name, operator string) error {
	if err := m.CheckRemove(ctx, name); err != nil {
		return err
	}
	return m.removeMember(ctx, name, "remove a member", operator, m.LostPoints(ctx, name))
}

// CheckRevoke describes what would be lost with a member, and returns an error if its certificates can't be revoked.
func (m *Members) CheckRevoke(ctx context.Context, name string) (losses []string, err error) {
	if _, ok := m.deps.Node.Member(name); !ok {
		return nil, errdefs.NoMember(name)
	}
	if name == m.deps.Host {
		return nil, fmt.Errorf("%w: run the command on another member to revoke this one", errdefs.ErrRefused)
	}
	for _, a := range m.deps.Node.Guests() {
		if a.Mode == raftstate.Protected && len(a.Gone) == 0 {
			continue // its other copy survives
		}
		if why, _ := m.uniqueData(ctx, a, name); why != "" {
			losses = append(losses, fmt.Sprintf("guest %s: %s", a.Guest, why))
		}
	}
	return append(losses, m.LostPoints(ctx, name)...), m.checkQuorumAfterRemoval(m.deps.Reports.All(ctx, peers.ResponseTimeout), name)
}

// Revoke removes a member at once, whatever it runs, and revokes all its certificates. It is for a machine that was
// stolen or compromised. For its guests this is the loss of the host.
func (m *Members) Revoke(ctx context.Context, name, operator string) error {
	losses, err := m.CheckRevoke(ctx, name)
	if err != nil {
		return err
	}
	return m.removeMember(ctx, name, "revoke a member", operator, losses)
}

func (m *Members) removeMember(ctx context.Context, name, what, operator string, losses []string) error {
	detail := map[string]any{"name": name}
	if len(losses) > 0 {
		detail["lost_with_it"] = losses[:min(len(losses), guestsPerEvent)]
	}
	if err := m.deps.Operators.Record(ctx, operator, "", what, detail); err != nil {
		return err
	}
	v, err := m.deps.Node.Remove(ctx, name, operator)
	if err != nil {
		return err
	}
	if !v.Applied && m.deps.Node.WaitApplied(ctx, v.Index) == nil {
		// If the leader's reply was lost, the command was sent again, and the second one finds no such member.
		if _, still := m.deps.Node.Member(name); !still {
			return nil
		}
	}
	if err := m.deps.Node.WaitVerdictApplied(ctx, v); err != nil {
		return err
	}
	if work := m.deps.Node.Document(maintenance.Kind, name); work.Version != 0 {
		// A machine that takes the name later must not inherit the maintenance. If this fails, an alarm reports it.
		_ = m.deps.Node.Post(ctx, work, nil, operations.Name(operator))
	}
	return nil
}

// CheckReadmit returns a host's quarantine entries, or an error if it has none.
func (m *Members) CheckReadmit(name string) ([]raftstate.Quarantine, error) {
	if all := m.deps.Quarantine.On(name); len(all) > 0 {
		return all, nil
	}
	if _, ok := m.deps.Node.Member(name); !ok {
		return nil, errdefs.NoMember(name)
	}
	return nil, fmt.Errorf("%w: %s is not quarantined", errdefs.ErrRefused, name)
}

// Readmit ends all quarantines of a host.
func (m *Members) Readmit(ctx context.Context, name, operator string) error {
	all, err := m.CheckReadmit(name)
	if err != nil {
		return err
	}
	if err := m.deps.Operators.Record(ctx, operator, "", "reset a member that is kept out", map[string]any{"name": name}); err != nil {
		return err
	}
	for _, o := range all {
		readmit := raftstate.Command{Kind: raftstate.Readmit, Out: o.Kind, By: raftstate.ProcessID{Host: m.deps.Host}, Other: raftstate.ProcessID{Host: name}, Operator: operations.Name(operator)}
		if _, err := m.deps.Node.Commit(ctx, readmit); err != nil {
			return err
		}
	}
	return nil
}

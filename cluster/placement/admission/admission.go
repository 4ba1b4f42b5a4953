// Package admission determines which hosts can hold a copy of a guest, and what they already have of it.
//
// Only a host itself knows whether it has the files, networks and capacity that a guest needs, and images for a guest
// that was never started. So it is asked before a guest is created, before a guest gives up another host for it, and
// before a user waits for a replica that is impossible.
package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/images/library"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Log         *zap.Logger
	Node        *consensus.Node
	Gossip      *gossip.List
	Supervisors *supervisor.Host
	Peers       *peers.Client
	Reports     *peers.Reports
	CPUs        *cpumodel.CPUs
	Quarantine  *quarantine.Quarantine
	Storage     *diskusage.Watch
	Library     *library.Library
}

// Hosts runs admission checks against the cluster's hosts.
type Hosts struct{ deps Deps }

// New returns a Hosts.
func New(p Deps) *Hosts { return &Hosts{p} }

// reachable reports whether a host is this one, or is alive according to gossip.
func (h *Hosts) reachable(host string) bool {
	return host == h.deps.Config.Name || h.deps.Gossip.State(host) == gossip.Alive
}

// Ineligible returns why a host can't hold a copy of a guest now, or "" if no reason is known.
func (h *Hosts) Ineligible(ctx context.Context, a raftstate.Assignment, host string) string {
	return h.IneligibleFor(ctx, a, host, eligibility.NewReplica)
}

// IneligibleFor is Ineligible for eligibility.NewReplica or OnlyReplica.
func (h *Hosts) IneligibleFor(ctx context.Context, a raftstate.Assignment, host string, purpose eligibility.Purpose) string {
	m, ok := h.deps.Node.Member(host)
	switch {
	case !ok:
		return host + " is not a member of the cluster"
	case m.Role != pki.RoleHost:
		return host + " is a witness and runs no guests"
	}
	if why := h.deps.Quarantine.Ineligible(a, host, purpose); why != "" {
		return why
	}
	there, err := h.queryCapacity(ctx, host, a)
	if errors.As(err, new(*rpc.RPCError)) { // the host responds, but could not measure its capacity
		_, err = h.deps.Reports.Of(ctx, host, peers.ResponseTimeout)
		there = capacity{}
	}
	if err != nil {
		return fmt.Sprintf("%s is not responding: switch it on, and start its daemon", host)
	}
	if why := h.missingMedia(ctx, host, a); why != "" {
		there.Lacks = append(there.Lacks, why)
	}
	source := a.CurrentDisk.Host
	if a.Runs() {
		source = a.Primary.Host
	}
	if here, err := h.queryCapacity(ctx, source, a); err == nil && source != host {
		if a.Spec.Mode == raftstate.Mirror {
			here.MemoryBytes = a.Spec.MemoryBytes // reserved for a restart
		}
		there.Lacks = append(there.Lacks, there.shortages(here)...)
		if why := sameDevice(source, here.Devices, host, there.Devices); why != "" {
			there.Lacks = append(there.Lacks, why)
		}
	}
	if !slices.Contains(a.Spec.Hosts, host) { // a host that is already in the list reveals this by itself
		never, _ := there.checkSize(a.Spec)
		there.Lacks = append(there.Lacks, never...)
	}
	if len(there.Lacks) > 0 {
		return fmt.Sprintf("%s can't hold a replica: %s", host, strings.Join(there.Lacks, "; "))
	}
	return ""
}

// CheckReplica returns an error, with advice, if none of a guest's other hosts can hold its second copy now.
func (h *Hosts) CheckReplica(ctx context.Context, a raftstate.Assignment) error {
	at := a.CurrentDisk.Host
	if a.Runs() {
		at = a.Primary.Host
	}
	var why []string
	cpu := false
	for _, host := range a.Spec.Hosts {
		if host == at {
			continue
		}
		reason := h.IneligibleFor(ctx, a, host, eligibility.OnlyReplica)
		if reason == "" {
			return nil
		}
		cpu = cpu || h.deps.CPUs.Unfit(a, host) != ""
		why = append(why, reason)
	}
	if len(why) == 0 {
		why = append(why, fmt.Sprintf("the guest has only one host, %s", at))
	}
	text := strings.Join(why, "; ")
	if cpu {
		text += fmt.Sprintf(". To change the guest's CPU, stop it and run `pollux guest cpu %s`", textfmt.Shell(a.Guest))
	}
	return fmt.Errorf("%w: %s. %s", errdefs.ErrRefused, text, h.advise(a, at))
}

// advise explains how to give a guest a copy on a new host, in addition to the host that stays.
func (h *Hosts) advise(a raftstate.Assignment, stays string) string {
	var others []string
	for _, m := range h.deps.Node.Members() {
		if m.Role == pki.RoleHost && !slices.Contains(a.Spec.Hosts, m.Name) && h.reachable(m.Name) {
			others = append(others, m.Name)
		}
	}
	slices.Sort(others)
	name := "NEW"
	if len(others) > 0 {
		name = others[0]
	}
	return fmt.Sprintf("To move its replica to another host, run `pollux guest hosts %s %s,%s`", textfmt.Shell(a.Guest), textfmt.Shell(cmp.Or(stays, "HOST")), textfmt.Shell(name))
}

// RemovalAdvice explains how to remove a host that has the only current copy of a guest.
func (h *Hosts) RemovalAdvice(a raftstate.Assignment, leaves func(host string) bool) string {
	at := a.CurrentDisk.Host
	if a.Runs() {
		at = a.Primary.Host
	}
	switch {
	case a.Mode == raftstate.Protected && !leaves(a.Replica.Host):
		return fmt.Sprintf("Switch over first: `pollux guest switchover %s`", textfmt.Shell(a.Guest))
	case a.Runs() && !a.IsGone(a.Primary):
		return h.advise(a, at) + "; once it has a replica, switch it over (`pollux guest switchover`) and try again"
	case a.SecondDisk() != "":
		return fmt.Sprintf("Start the guest (`pollux guest start %s`), and switch it over if it runs on %s. %s has current disks too, and starts it if %s is down",
			textfmt.Shell(a.Guest), at, a.SecondDisk(), at)
	}
	return fmt.Sprintf("Start the guest (`pollux guest start %s`), and switch it over once it has a replica. "+
		"If %s is permanently lost, start an older disk copy with `pollux guest start %s --host HOST --host-off %s --accept-loss …`",
		textfmt.Shell(a.Guest), at, textfmt.Shell(a.Guest), textfmt.Shell(at))
}

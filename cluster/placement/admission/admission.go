// Package admission finds out which hosts can have a copy of a guest, and what they have of it already.
//
// A host knows that itself: whether it has the files, the networks and the room that a guest needs, and images for a guest that was never started.
// So it is asked before a guest is made or gives up another host for it, and before somebody waits for a replica that can't come about.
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
	Processors  *cpumodel.Processors
	Quarantine  *quarantine.Quarantine
	Storage     *diskusage.Watch
	Library     *library.Library
}

// Hosts are those of the cluster, as places for guests.
type Hosts struct{ p Deps }

// New makes Hosts.
func New(p Deps) *Hosts { return &Hosts{p} }

// answers says whether a question to a host makes sense now.
func (h *Hosts) answers(host string) bool {
	return host == h.p.Config.Name || h.p.Gossip.State(host) == gossip.Alive
}

// Bars says why a host can't hold a copy of a guest now; "": it can, as far as anybody knows.
func (h *Hosts) Bars(ctx context.Context, a raftstate.Assignment, host string) string {
	m, ok := h.p.Node.Member(host)
	switch {
	case !ok:
		return host + " is not a member of the cluster"
	case m.Role != pki.RoleHost:
		return host + " is a witness and runs no guests"
	}
	if why := h.p.Quarantine.Bars(a, host, eligibility.NewReplica); why != "" {
		return why
	}
	there, err := h.room(ctx, host, a)
	if errors.As(err, new(*rpc.RPCError)) { // the host responds, but could not measure its capacity
		_, err = h.p.Reports.Of(ctx, host, peers.AnswerTime)
		there = room{}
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
	if here, err := h.room(ctx, source, a); err == nil && source != host {
		if a.Spec.Mode == raftstate.Mirror {
			here.MemoryBytes = a.Spec.MemoryBytes // reserved for a restart
		}
		there.Lacks = append(there.Lacks, there.short(here)...)
		if why := sameDevice(source, here.Devices, host, there.Devices); why != "" {
			there.Lacks = append(there.Lacks, why)
		}
	}
	if !slices.Contains(a.Spec.Hosts, host) { // one that has had the guest shows by itself whether it can
		never, _ := there.over(a.Spec)
		there.Lacks = append(there.Lacks, never...)
	}
	if len(there.Lacks) > 0 {
		return fmt.Sprintf("%s can't hold a replica: %s", host, strings.Join(there.Lacks, "; "))
	}
	return ""
}

// CheckReplica says why none of a running guest's hosts can be its replica now, and what helps; nil where one can.
func (h *Hosts) CheckReplica(ctx context.Context, a raftstate.Assignment) error {
	var why []string
	cpu := false
	for _, host := range a.Spec.Hosts {
		if host == a.Primary.Host {
			continue
		}
		reason := h.Bars(ctx, a, host)
		if reason == "" {
			return nil
		}
		cpu = cpu || h.p.Processors.Unfit(a, host) != ""
		why = append(why, reason)
	}
	if len(why) == 0 {
		why = append(why, fmt.Sprintf("the guest has only one host, %s", a.Primary.Host))
	}
	text := strings.Join(why, "; ")
	if cpu {
		text += fmt.Sprintf(". To change the guest's CPU, stop it and run `pollux guest cpu %s`", textfmt.Shell(a.Guest))
	}
	return fmt.Errorf("%w: %s. %s", errdefs.ErrRefused, text, h.advise(a, a.Primary.Host))
}

// advise says how a guest gets a copy on a host that it does not have yet, beside the one that stays.
func (h *Hosts) advise(a raftstate.Assignment, stays string) string {
	var others []string
	for _, m := range h.p.Node.Members() {
		if m.Role == pki.RoleHost && !slices.Contains(a.Spec.Hosts, m.Name) && h.answers(m.Name) {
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

// WayOut says how a host can leave a guest of which it has what nobody else has.
func (h *Hosts) WayOut(a raftstate.Assignment, leaves func(host string) bool) string {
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

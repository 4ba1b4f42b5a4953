// Package cpumodel knows which CPU features the cluster's hosts can offer to guests. It chooses the CPU model of a
// guest, and determines which hosts can run it.
//
// Hosts publish their CPUs in the membership table. A guest's model is chosen once, from what all its hosts have in
// common, and stays the same when the guest moves.
package cpumodel

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

// Probe detects the CPU that this host can offer to guests.
type Probe func() (cpu.Host, error)

// Local is the CPU of this host, as detected when the daemon started.
type Local struct {
	probe Probe
	text  string
}

// Detect detects this host's CPU. Without a probe, as on a witness, it is unknown, and guests that are created here get
// the CPU of whichever host they run on. A host whose probe fails is still a member: it may be a voter, and may be
// repaired later.
func Detect(probe Probe, log *zap.Logger, records *eventqueue.Recorder) Local {
	if probe == nil {
		return Local{}
	}
	h, err := probe()
	if err != nil {
		log.Error("this host's CPU is not known: it can't run guests", zap.Error(err))
		records.Note(audit.Fault, "", 0, map[string]any{"what": "the host's CPU is not known: it can't run guests", "reason": err.Error()})
		return Local{probe: probe}
	}
	return Local{probe, h.Text()}
}

// Text returns the CPU's description for the membership table, or "" if it is unknown.
func (o Local) Text() string { return o.text }

// Problem returns why this host can't run guests now. It returns "" if it can, or is not meant to.
func (o Local) Problem() string {
	if o.probe == nil {
		return ""
	}
	if _, err := o.probe(); err != nil {
		return err.Error()
	}
	if o.text == "" {
		return "its daemon found no KVM at startup, but KVM is available now: restart the daemon"
	}
	return ""
}

// CPUs knows the CPUs of all hosts.
type CPUs struct {
	host  string // this one
	local Local
	node  *consensus.Node

	mu   sync.Mutex
	fits map[fit]string
}

// New returns a host's view of the CPUs. The node provides the membership table.
func New(host string, own Local, node *consensus.Node) *CPUs {
	return &CPUs{host: host, local: own, node: node, fits: map[fit]string{}}
}

// text returns the CPU description that a host has published. For the local host it uses the probe's result, because
// the membership table may still have that of an earlier boot.
func (p *CPUs) text(host string) (text string, member bool) {
	if host == p.host && p.local.probe != nil {
		return p.local.text, true
	}
	m, ok := p.node.Member(host)
	return m.CPU, ok
}

// Of returns the CPU of a host. Its errors continue a sentence that begins with the host's name.
func (p *CPUs) Of(host string) (cpu.Host, error) {
	text, ok := p.text(host)
	if !ok {
		return cpu.Host{}, errdefs.NoMember(host)
	}
	return parse(host, text)
}

func parse(host, text string) (cpu.Host, error) {
	if text == "" {
		return cpu.Host{}, errors.New("has not reported its CPU features: its daemon could not query KVM; see its log")
	}
	h, err := cpu.ParseHost(text)
	h.Name = host
	if err != nil {
		return h, fmt.Errorf("reports its CPU in a format that this daemon does not support: install the same version on both (%w)", err)
	}
	return h, nil
}

// Choose returns the CPU model for a request on these hosts. If there is none, the error names the hosts and their
// missing features.
func (p *CPUs) Choose(requested raftstate.CPUSpec, hosts []string) (raftstate.CPUSpec, error) {
	policy, err := cpu.ParsePolicy(requested.Policy)
	if err != nil {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	chosen := raftstate.CPUSpec{Policy: string(policy), HyperV: requested.HyperV}
	list := make([]cpu.Host, 0, len(hosts))
	var errs []error
	for _, name := range hosts {
		h, err := p.Of(name)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %w", name, err))
			continue
		}
		list = append(list, h)
	}
	if len(list) == 0 && p.local.probe == nil {
		return chosen, nil // no member of this cluster reports its CPU
	}
	if len(errs) > 0 {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: the guest's CPU can't be chosen: %w", errdefs.ErrRefused, errors.Join(errs...))
	}
	m, err := cpu.Choose(policy, requested.HyperV, list)
	if err != nil {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	chosen.Model = m.Text()
	return chosen, nil
}

// Change is a requested change of a guest's CPU. Zero fields are left unchanged.
type Change struct {
	Policy string
	HyperV *bool
}

// ForStopped returns a guest's assignment with the CPU that it would get now. It returns an error unless the guest is
// stopped.
func (p *CPUs) ForStopped(a raftstate.Assignment, c Change) (raftstate.Assignment, error) {
	if a.Mode != raftstate.Stopped || a.Desired != raftstate.DesiredStopped {
		return a, fmt.Errorf("%w: the guest is %s and meant to be %s; stop it first", errdefs.ErrRefused, a.ReportedMode(), a.Desired)
	}
	if why := a.HardwareLocked(); why != "" {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	requested := a.Spec.CPU
	requested.Policy = cmp.Or(c.Policy, requested.Policy)
	if c.HyperV != nil {
		requested.HyperV = *c.HyperV
	}
	var err error
	a.Spec.CPU, err = p.Choose(requested, a.Spec.Hosts)
	return a, err
}

// Unfit returns why a host can't run a guest, or "" if it can or that is unknown.
func (p *CPUs) Unfit(a raftstate.Assignment, host string) string {
	if a.Spec.CPU.Model == "" {
		return ""
	}
	text, ok := p.text(host)
	if !ok {
		return "" // it is no longer a member
	}
	key := fit{host, text, a.Spec.CPU.Model}
	p.mu.Lock()
	why, known := p.fits[key]
	p.mu.Unlock()
	if known {
		return why
	}
	why = key.unfit()
	p.mu.Lock()
	if len(p.fits) >= maxCachedFits {
		clear(p.fits)
	}
	p.fits[key] = why
	p.mu.Unlock()
	return why
}

// fit is the cache key for Unfit, which is called whenever a guest is checked.
type fit struct{ host, cpu, model string }

const maxCachedFits = 4096

func (f fit) unfit() string {
	m, err := cpu.ParseModel(f.model)
	if err != nil {
		return fmt.Sprintf("the guest's CPU model can't be read: %v", err)
	}
	h, err := parse(f.host, f.cpu)
	if err == nil {
		err = h.Check(&m)
	}
	if err != nil {
		return fmt.Sprintf("%s can't run the guest: it %v", f.host, err)
	}
	return ""
}

// Package cpumodel knows what CPUs the cluster's hosts can give to guests. It chooses the CPU of a guest, and says which hosts can run it.
//
// Hosts tell of their CPUs in the membership table. A guest's CPU is chosen once, from what all its hosts have, and stays the same when the guest moves.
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

// Probe finds out what CPU this machine can give to guests.
type Probe func() (cpu.Host, error)

// Own is the CPU of this machine, as it was found when the daemon started.
type Own struct {
	probe Probe
	text  string
}

// Look finds out what this machine's CPU is. Without a probe, as on a witness, nothing is known of it, and guests that are made here have the CPU
// of whatever host they run on. A host whose CPU can't be found out is a member nevertheless: it may be a voter, and may be put right later.
func Look(probe Probe, log *zap.Logger, records *eventqueue.Recorder) Own {
	if probe == nil {
		return Own{}
	}
	h, err := probe()
	if err != nil {
		log.Error("this host's CPU is not known: it can't run guests", zap.Error(err))
		records.Note(audit.Fault, "", 0, map[string]any{"what": "the host's CPU is not known: it can't run guests", "reason": err.Error()})
		return Own{probe: probe}
	}
	return Own{probe, h.Text()}
}

// Text is what the membership table has of the CPU; "": nothing is known.
func (o Own) Text() string { return o.text }

// Problem says why this machine can't run guests now; "": it can, or runs none.
func (o Own) Problem() string {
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

// Processors are the CPUs of all hosts.
type Processors struct {
	host string // this one
	own  Own
	node *consensus.Node

	mu   sync.Mutex
	fits map[fit]string
}

// New makes the Processors that a host sees. The node has the membership table.
func New(host string, own Own, node *consensus.Node) *Processors {
	return &Processors{host: host, own: own, node: node, fits: map[fit]string{}}
}

// text is what a host has said of its CPU. Of its own CPU a daemon knows first hand: its entry in the membership table may still be that of an earlier
// boot.
func (p *Processors) text(host string) (text string, member bool) {
	if host == p.host && p.own.probe != nil {
		return p.own.text, true
	}
	m, ok := p.node.Member(host)
	return m.CPU, ok
}

// Of returns the CPU of a host. Its errors continue a sentence that begins with the host's name.
func (p *Processors) Of(host string) (cpu.Host, error) {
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

// Choose decides a guest's CPU: the model for what is asked, on these hosts. If there is none, the error says which host lacks what.
func (p *Processors) Choose(asked raftstate.CPUSpec, hosts []string) (raftstate.CPUSpec, error) {
	policy, err := cpu.ParsePolicy(asked.Policy)
	if err != nil {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	chosen := raftstate.CPUSpec{Policy: string(policy), HyperV: asked.HyperV}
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
	if len(list) == 0 && p.own.probe == nil {
		return chosen, nil // nobody in this cluster speaks of CPUs
	}
	if len(errs) > 0 {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: the guest's CPU can't be chosen: %w", errdefs.ErrRefused, errors.Join(errs...))
	}
	m, err := cpu.Choose(policy, asked.HyperV, list)
	if err != nil {
		return raftstate.CPUSpec{}, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	chosen.Model = m.Text()
	return chosen, nil
}

// Change is what an operator asks of a guest's CPU. What is zero stays as the guest has it.
type Change struct {
	Policy string
	HyperV *bool
}

// ForStopped returns a guest's assignment with the CPU that it gets now. A guest that is not stopped keeps its CPU: that is an error.
func (p *Processors) ForStopped(a raftstate.Assignment, c Change) (raftstate.Assignment, error) {
	if a.Mode != raftstate.Stopped || a.Desired != raftstate.DesiredStopped {
		return a, fmt.Errorf("%w: the guest is %s and meant to be %s; stop it first", errdefs.ErrRefused, a.ReportedMode(), a.Desired)
	}
	if why := a.KeepsMachine(); why != "" {
		return a, fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	asked := a.Spec.CPU
	asked.Policy = cmp.Or(c.Policy, asked.Policy)
	if c.HyperV != nil {
		asked.HyperV = *c.HyperV
	}
	var err error
	a.Spec.CPU, err = p.Choose(asked, a.Spec.Hosts)
	return a, err
}

// Unfit says why a host can't run a guest; "" if it can, or if nobody can say.
func (p *Processors) Unfit(a raftstate.Assignment, host string) string {
	if a.Spec.CPU.Model == "" {
		return ""
	}
	text, ok := p.text(host)
	if !ok {
		return "" // it is no member any more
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
	if len(p.fits) >= fitsMax {
		clear(p.fits)
	}
	p.fits[key] = why
	p.mu.Unlock()
	return why
}

// fit is a host and a model. What came of the question is remembered: it is asked at every look at a guest.
type fit struct{ host, cpu, model string }

const fitsMax = 4096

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

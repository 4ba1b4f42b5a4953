package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// IsInactive reports whether state means that the guest is not running, and is not meant to.
func IsInactive(state string) bool {
	return state == Stopped || state == Suspending || state == Suspended
}

func (f *Facts) answers(host string) bool {
	_, answers := f.Hosts[host]
	return answers
}

// suspendedState returns the state of a guest whose memory some host has, or may have.
func (f *Facts) suspendedState() string {
	s := f.Guest.Suspended
	writes := slices.ContainsFunc(s.Writing, func(p raftstate.ProcessID) bool { return f.answers(p.Host) })
	switch {
	case f.Guest.Desired != raftstate.DesiredRunning && (writes || len(s.Hosts) == 0):
		return Suspending
	case f.Guest.Desired != raftstate.DesiredRunning:
		return Suspended
	case !f.majority(""):
		return Unknown
	case slices.ContainsFunc(s.ImageHosts(), f.canResumeOn):
		return Starting
	case slices.ContainsFunc(s.ImageHosts(), f.answers):
		return Lost
	}
	return Down
}

// Starter returns the host that should start or resume a guest, given which hosts respond, or "" if none can.
func Starter(a raftstate.Assignment, answers func(host string) bool) string {
	if a.Suspended.Active() {
		return a.ResumeHost(answers)
	}
	return a.BootHost(answers)
}

// unreachedMemory returns the Reason for a guest whose saved memory is only on unresponsive hosts.
func (f *Facts) unreachedMemory() Reason {
	hosts := f.Guest.Suspended.ImageHosts()
	return Reason{
		Code: NoMemory, Host: hosts[0], Since: f.Silent[hosts[0]],
		Text: fmt.Sprintf("it is suspended, and no host with its saved memory is responding (%s)", strings.Join(hosts, ", ")),
		Remedy: fmt.Sprintf("bring one of them back: the guest then continues automatically. `pollux guest discard-memory %s` discards the saved memory",
			textfmt.Shell(f.Guest.Guest)),
	}
}

// savedMemory describes where a suspended guest's memory is, and what is being done with it.
func (f *Facts) savedMemory() (all []string) {
	s := f.Guest.Suspended
	if len(s.Hosts) > 0 {
		all = append(all, "its memory is saved on "+strings.Join(slices.Sorted(slices.Values(s.Hosts)), " and "))
	} else if len(s.Lost) > 0 && !s.Active() {
		all = append(all, "it was suspended, and its memory is lost: its next start is a boot")
	}
	for _, host := range s.ImageHosts() {
		m := f.memory(host)
		switch {
		case s.Has(host) && m == nil:
		case s.Has(host):
			all = append(all, fmt.Sprintf("%s has read %d %% of it", host, percent(m)))
		case !f.answers(host):
			all = append(all, fmt.Sprintf("%s is not responding, and may not have saved its memory", host))
		case m != nil && m.NoRoom:
			all = append(all, fmt.Sprintf("%s has no disk space to save its memory, and keeps it in RAM meanwhile: free up disk space there", host))
		default:
			all = append(all, fmt.Sprintf("%s has saved %d %% of its memory", host, percent(m)))
		}
	}
	for _, l := range s.Lost {
		all = append(all, l.Host+": "+l.Reason)
	}
	return all
}

// memory returns the progress of a host's process with a memory image, or nil if it reports none.
func (f *Facts) memory(host string) *ipc.Memory {
	for _, p := range f.Hosts[host].Processes {
		if p.Status != nil && p.Status.Memory != nil {
			return p.Status.Memory
		}
	}
	return nil
}

func percent(m *ipc.Memory) uint64 {
	if m == nil || m.Of == 0 {
		return 0
	}
	return min(m.Bytes, m.Of) * 100 / m.Of
}

package raftstate

import (
	"errors"
	"fmt"
	"slices"
)

// Suspension records where a suspended guest's memory is saved. It is created by a Stop with Suspend set, or by a
// Restoration with a memory image. It is cleared when the term changes, so a saved memory image runs at most once.
//
// Each host saves its own image, and resumes from it with its own disks. The replica's image is as good as the
// primary's for the same reason that the replica could have taken over.
type Suspension struct {
	// Term is the term of the entry that suspended the guest, and also names the images. 0 means not suspended.
	Term Term `json:"term"`
	// Writing lists the processes that hold the memory, and whose hosts have not yet reported whether it was saved.
	Writing []ProcessID `json:"writing,omitempty"`
	// Hosts lists the hosts with a complete image.
	Hosts []string `json:"hosts,omitempty"`
	// Lost lists the hosts whose image is unusable.
	Lost []LostImage `json:"lost,omitempty"`
	// ResumeOn is the host on which the operator wants to resume the guest. Empty means any host.
	ResumeOn string `json:"resume_on,omitempty"`
}

// LostImage records why a host can't resume a guest.
type LostImage struct {
	Host   string `json:"host"`
	Reason string `json:"reason"`
}

// Active reports whether the guest is suspended, that is, whether some host has or may have its memory.
func (s Suspension) Active() bool { return len(s.Writing)+len(s.Hosts) > 0 }

// Has reports whether host has a complete image.
func (s Suspension) Has(host string) bool { return slices.Contains(s.Hosts, host) }

// Writes reports whether the process p is expected to write an image.
func (s Suspension) Writes(p ProcessID) bool { return slices.Contains(s.Writing, p) }

// ImageHosts returns the hosts that have an image, followed by those that may have one.
func (s Suspension) ImageHosts() []string {
	all := slices.Clone(s.Hosts)
	for _, p := range s.Writing {
		all = append(all, p.Host)
	}
	return all
}

// ResumeHost returns the host that should resume the guest, or "" if there is none. Among the eligible hosts it prefers
// the operator's choice, then the last primary's host, then any host with an image. This is only a preference. If
// members disagree on which host is eligible, the first Start wins.
func (a Assignment) ResumeHost(eligible func(host string) bool) string {
	s := a.Suspended
	if slices.Contains(s.ImageHosts(), s.ResumeOn) && eligible(s.ResumeOn) {
		return s.ResumeOn
	}
	for _, host := range slices.Concat([]string{a.Primary.Host}, s.Hosts) {
		if s.Has(host) && eligible(host) {
			return host
		}
	}
	return ""
}

// HardwareLocked returns why the guest's hardware can't change now, or "" if no saved memory depends on it.
func (a Assignment) HardwareLocked() string {
	if !a.Suspended.Active() {
		return ""
	}
	return "the guest is suspended, and its memory fits only the machine and the disks that it has: resume and stop it first, or discard its memory"
}

// CanSuspend returns why the guest can't be suspended, or "" if it can.
func (a Assignment) CanSuspend() string {
	switch {
	case a.Suspended.Active():
		return "the guest is suspended already"
	case !a.Runs() || a.IsGone(a.Primary):
		return "the guest does not run"
	case a.ShouldStop():
		return "the guest is being stopped"
	}
	return ""
}

func (s Suspension) clone() Suspension {
	s.Writing, s.Hosts, s.Lost = slices.Clone(s.Writing), slices.Clone(s.Hosts), slices.Clone(s.Lost)
	return s
}

// removeImages removes the images of the hosts for which removed is true.
func (s *Suspension) removeImages(removed func(host string) bool) {
	s.Writing = slices.DeleteFunc(s.Writing, func(p ProcessID) bool { return removed(p.Host) })
	s.Hosts = slices.DeleteFunc(s.Hosts, removed)
}

// suspension returns the Suspension for a Stop that is about to increment the term. Every process that holds the
// guest's memory is to write an image.
func suspension(a *Assignment) Suspension {
	lacksMemory := func(p ProcessID) bool { return a.IsGone(p) || a.Mirrored && p == a.Replica }
	return Suspension{Term: a.Term + 1, Writing: slices.DeleteFunc(a.ProcessIDs(), lacksMemory)}
}

// saved records that a process's image is complete and durable.
func saved(a *Assignment, cmd Command) string {
	s := &a.Suspended
	if !s.Writes(cmd.By) {
		return fmt.Sprintf("%v has no memory of the guest to save", cmd.By)
	}
	s.removeImages(func(host string) bool { return host == cmd.By.Host })
	s.Hosts = append(s.Hosts, cmd.By.Host)
	return ""
}

// imageLost records that a host can't resume the guest. Losing the last image also cancels a request to resume, because
// the operator did not ask for a cold boot.
func imageLost(a *Assignment, cmd Command) string {
	s, host := &a.Suspended, cmd.By.Host
	if !slices.Contains(s.ImageHosts(), host) {
		return fmt.Sprintf("%s has no memory of the guest", host)
	}
	if len(cmd.Reason) > MaxTextBytes {
		return fmt.Sprintf("the reason is longer than %d bytes", MaxTextBytes)
	}
	s.removeImages(func(h string) bool { return h == host })
	s.Lost = append(s.Lost, LostImage{Host: host, Reason: cmd.Reason})
	if !s.Active() {
		a.Desired = DesiredStopped
	}
	return ""
}

// requestResume is like SetDesired, but never causes a cold boot if the saved memory has been lost in the meantime.
func requestResume(a *Assignment, cmd Command) string {
	switch host := cmd.Other.Host; {
	case !a.Suspended.Active():
		return "the guest is not suspended"
	case host != "" && !slices.Contains(a.Suspended.ImageHosts(), host):
		return fmt.Sprintf("%s has no memory of the guest", host)
	}
	a.Desired, a.Suspended.ResumeOn = DesiredRunning, cmd.Other.Host
	return ""
}

// discard drops the saved memory. To the guest this is a power failure.
func discard(a *Assignment) string {
	if !a.Suspended.Active() {
		return "the guest is not suspended"
	}
	a.Suspended, a.Desired = Suspension{}, DesiredStopped
	return ""
}

// resume applies the Start of a suspended guest by a process that has loaded its host's image. The disks are handled as
// in a failover: CurrentDisk does not change until the new primary commits a Mark.
func resume(a *Assignment, cmd Command) string {
	s := a.Suspended
	switch {
	case !cmd.Resume:
		return "the guest is suspended: it boots only once its memory is discarded"
	case !s.Has(cmd.By.Host):
		return fmt.Sprintf("%s has no whole image of the guest's memory", cmd.By.Host)
	case a.Desired != DesiredRunning:
		return "the guest is meant to stay suspended"
	}
	installPrimary(a, cmd.By)
	a.Mode, a.BaseTerm = Solo, s.Term
	installMirror(a, cmd.Mirror)
	return ""
}

// checkSuspension is a part of Check.
func (a Assignment) checkSuspension() error {
	s := a.Suspended
	if s.Term == 0 && !s.Active() && len(s.Lost) == 0 {
		return nil
	}
	if a.Mode != Stopped || s.Term != a.Term {
		return fmt.Errorf("%s at term %d, yet suspended in term %d", a.Mode, a.Term, s.Term)
	}
	hosts := s.ImageHosts()
	for i, host := range hosts {
		if !slices.Contains(a.Spec.Hosts, host) || slices.Contains(hosts[:i], host) {
			return errors.New("its memory is kept on " + host + " twice, or that is none of its hosts")
		}
	}
	return nil
}

package raftstate

import (
	"errors"
	"fmt"
	"slices"
)

// Suspension says where the memory of a stopped guest is kept. It begins with a Stop that has Suspend set, or with a Restoration that has a
// memory, and ends with its term: so a saved memory runs at most once.
//
// Each host saves its own copy, and goes on from it with its own disks. The replica's is as good as the primary's for the
// reason for which it could have taken over.
type Suspension struct {
	// Term is that of the entry, and the name of the images. 0: the guest was not suspended.
	Term Term `json:"term"`
	// Writing are processes that hold the memory, and whose hosts have not said yet what has become of it.
	Writing []Party `json:"writing,omitempty"`
	// Hosts have a whole image.
	Hosts []string `json:"hosts,omitempty"`
	// Lost are hosts whose image is of no use.
	Lost []LostImage `json:"lost,omitempty"`
	// ResumeOn is the host on which an operator wants the guest to go on; empty: any.
	ResumeOn string `json:"resume_on,omitempty"`
}

// LostImage says why a host can't resume a guest.
type LostImage struct {
	Host   string `json:"host"`
	Reason string `json:"reason"`
}

// Stands reports that the guest is suspended: some host has its memory, or may have it.
func (s Suspension) Stands() bool { return len(s.Writing)+len(s.Hosts) > 0 }

// Has reports that a host has a whole image.
func (s Suspension) Has(host string) bool { return slices.Contains(s.Hosts, host) }

// Writes reports that a process is to write an image.
func (s Suspension) Writes(p Party) bool { return slices.Contains(s.Writing, p) }

// Keepers are the hosts that have an image, and then those that may have one.
func (s Suspension) Keepers() []string {
	all := slices.Clone(s.Hosts)
	for _, p := range s.Writing {
		all = append(all, p.Host)
	}
	return all
}

// Resumer is the host that is to resume the guest, of those that are able to: the operator's choice, else the one that ran it last, else any with an
// image; "": there is none. It is a preference. Where members differ on who is able, the first Start wins.
func (a Assignment) Resumer(able func(host string) bool) string {
	s := a.Suspended
	if slices.Contains(s.Keepers(), s.ResumeOn) && able(s.ResumeOn) {
		return s.ResumeOn
	}
	for _, host := range slices.Concat([]string{a.Primary.Host}, s.Hosts) {
		if s.Has(host) && able(host) {
			return host
		}
	}
	return ""
}

// KeepsMachine says why something of the guest's machine can't change now; "": no saved memory depends on it.
func (a Assignment) KeepsMachine() string {
	if !a.Suspended.Stands() {
		return ""
	}
	return "the guest is suspended, and its memory fits only the machine and the disks that it has: resume and stop it first, or discard its memory"
}

// CanSuspend says why an operator can't have the guest suspended; "": he can.
func (a Assignment) CanSuspend() string {
	switch {
	case a.Suspended.Stands():
		return "the guest is suspended already"
	case !a.Runs() || a.IsGone(a.Primary):
		return "the guest does not run"
	case a.Stops():
		return "the guest is being stopped"
	}
	return ""
}

func (s Suspension) clone() Suspension {
	s.Writing, s.Hosts, s.Lost = slices.Clone(s.Writing), slices.Clone(s.Hosts), slices.Clone(s.Lost)
	return s
}

// without forgets the images of hosts.
func (s *Suspension) without(leaves func(host string) bool) {
	s.Writing = slices.DeleteFunc(s.Writing, func(p Party) bool { return leaves(p.Host) })
	s.Hosts = slices.DeleteFunc(s.Hosts, leaves)
}

// suspension is what a Stop of the next term makes of the processes that hold the guest's memory.
func suspension(a *Assignment) Suspension {
	lacksMemory := func(p Party) bool { return a.IsGone(p) || a.Mirrored && p == a.Replica }
	return Suspension{Term: a.Term + 1, Writing: slices.DeleteFunc(a.Parties(), lacksMemory)}
}

// saved records that the image of a process is whole and durable.
func saved(a *Assignment, cmd Command) string {
	s := &a.Suspended
	if !s.Writes(cmd.By) {
		return fmt.Sprintf("%v has no memory of the guest to save", cmd.By)
	}
	s.without(func(host string) bool { return host == cmd.By.Host })
	s.Hosts = append(s.Hosts, cmd.By.Host)
	return ""
}

// imageLost records that a host can't resume the guest. With the last image an order to resume ends too: nobody has asked for a boot.
func imageLost(a *Assignment, cmd Command) string {
	s, host := &a.Suspended, cmd.By.Host
	if !slices.Contains(s.Keepers(), host) {
		return fmt.Sprintf("%s has no memory of the guest", host)
	}
	if len(cmd.Reason) > MaxTextBytes {
		return fmt.Sprintf("the reason is longer than %d bytes", MaxTextBytes)
	}
	s.without(func(h string) bool { return h == host })
	s.Lost = append(s.Lost, LostImage{Host: host, Reason: cmd.Reason})
	if !s.Stands() {
		a.Desired = DesiredStopped
	}
	return ""
}

// wantResumed is SetDesired for an operator who wants no boot, should the memory have been lost meanwhile.
func wantResumed(a *Assignment, cmd Command) string {
	switch host := cmd.Other.Host; {
	case !a.Suspended.Stands():
		return "the guest is not suspended"
	case host != "" && !slices.Contains(a.Suspended.Keepers(), host):
		return fmt.Sprintf("%s has no memory of the guest", host)
	}
	a.Desired, a.Suspended.ResumeOn = DesiredRunning, cmd.Other.Host
	return ""
}

// discard gives the saved memory up. What is left is a guest whose plug was pulled.
func discard(a *Assignment) string {
	if !a.Suspended.Stands() {
		return "the guest is not suspended"
	}
	a.Suspended, a.Desired = Suspension{}, DesiredStopped
	return ""
}

// resume is the Start of a suspended guest, by a process that has read its host's image. To the disks it is a takeover: the copy that was current
// stays so until the new primary's Mark.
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
	install(a, cmd.By)
	a.Mode, a.BaseTerm = Solo, s.Term
	return ""
}

// checkSuspension is a part of Check.
func (a Assignment) checkSuspension() error {
	s := a.Suspended
	if s.Term == 0 && !s.Stands() && len(s.Lost) == 0 {
		return nil
	}
	if a.Mode != Stopped || s.Term != a.Term {
		return fmt.Errorf("%s at term %d, yet suspended in term %d", a.Mode, a.Term, s.Term)
	}
	keepers := s.Keepers()
	for i, host := range keepers {
		if !slices.Contains(a.Spec.Hosts, host) || slices.Contains(keepers[:i], host) {
			return errors.New("its memory is kept on " + host + " twice, or that is none of its hosts")
		}
	}
	return nil
}

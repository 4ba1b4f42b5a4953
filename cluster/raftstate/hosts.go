package raftstate

import (
	"fmt"
	"slices"
)

// setHosts gives the guest other hosts. It changes nobody's rights and no term: a host that runs the guest, may take it
// over or may have its newest disk has to stay. A replica that is to leave is released first (GoSolo), and then this is
// proposed again.
func setHosts(a *Assignment, cmd Command) string {
	if err := CheckHosts(cmd.Hosts); err != nil {
		return err.Error()
	}
	if why := Holds(*a, func(host string) bool { return !slices.Contains(cmd.Hosts, host) }); why != "" {
		return why
	}
	a.Spec.Hosts = slices.Clone(cmd.Hosts)
	a.Suspended.without(func(host string) bool { return !slices.Contains(cmd.Hosts, host) })
	if a.Term == 0 || !slices.Contains(a.Spec.Hosts, a.CurrentDisk.Host) {
		// Nothing was ever written, or nothing is ever kept: the guest starts on the first of its hosts.
		a.CurrentDisk.Host = a.Spec.Hosts[0]
		if a.Runs() {
			a.CurrentDisk.Host = a.Primary.Host
		}
	}
	a.Unproven = slices.DeleteFunc(a.Unproven, func(c Claim) bool { return !slices.Contains(a.Spec.Hosts, c.Party.Host) })
	return ""
}

// Holds says what the hosts that leave have of a guest and no other host has; "": nothing. Without them the guest would
// be lost, or would run where nobody looks after it.
func Holds(a Assignment, leaves func(host string) bool) string {
	if a.Runs() && leaves(a.Primary.Host) {
		return fmt.Sprintf("%s runs the guest (%s)", a.Primary.Host, a.Mode)
	}
	if a.Mode == Protected && leaves(a.Replica.Host) {
		return fmt.Sprintf("%s is the guest's replica and may take it over", a.Replica.Host)
	}
	if s := a.Suspended; s.Stands() && !slices.ContainsFunc(s.Hosts, func(host string) bool { return !leaves(host) }) {
		if i := slices.IndexFunc(s.Keepers(), leaves); i >= 0 {
			return fmt.Sprintf("the guest is suspended, and its memory is on %s", s.Keepers()[i])
		}
	}
	if a.Term == 0 || !a.Spec.KeepsState() {
		return ""
	}
	for _, c := range slices.Backward(a.Unproven) {
		if leaves(c.Party.Host) {
			return fmt.Sprintf("%s was primary from term %d on and may hold a newer disk than all others", c.Party.Host, c.Term)
		}
	}
	if leaves(a.CurrentDisk.Host) {
		return fmt.Sprintf("the guest's current disk is on %s", a.CurrentDisk.Host)
	}
	return ""
}

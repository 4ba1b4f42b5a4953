package raftstate

import (
	"fmt"
	"slices"
)

// setHosts replaces the guest's host list. It changes neither roles nor the term, so a host must stay in the list if it
// runs the guest, may take over, or may have the newest disk copy. To remove the replica's host, release the replica
// with GoSolo first and then propose this again.
func setHosts(a *Assignment, cmd Command) string {
	if err := CheckHosts(cmd.Hosts); err != nil {
		return err.Error()
	}
	if why := NeedsHost(*a, func(host string) bool { return !slices.Contains(cmd.Hosts, host) }); why != "" {
		return why
	}
	a.Spec.Hosts = slices.Clone(cmd.Hosts)
	a.Suspended.removeImages(func(host string) bool { return !slices.Contains(cmd.Hosts, host) })
	if a.Term == 0 || !slices.Contains(a.Spec.Hosts, a.CurrentDisk.Host) {
		// The guest has never run or has no writable disks, so it starts on its first host.
		a.CurrentDisk.Host = a.Spec.Hosts[0]
		if a.Runs() {
			a.CurrentDisk.Host = a.Primary.Host
		}
	}
	a.Unproven = slices.DeleteFunc(a.Unproven, func(c Claim) bool { return !slices.Contains(a.Spec.Hosts, c.ProcessID.Host) })
	return ""
}

// NeedsHost returns why the guest still needs one of the hosts for which removed is true, or "" if it needs none.
// Without such a host the guest would be lost, or would run unmanaged.
func NeedsHost(a Assignment, removed func(host string) bool) string {
	if a.Runs() && removed(a.Primary.Host) {
		return fmt.Sprintf("%s runs the guest (%s)", a.Primary.Host, a.Mode)
	}
	if a.Mode == Protected && removed(a.Replica.Host) {
		return fmt.Sprintf("%s is the guest's replica and may take it over", a.Replica.Host)
	}
	if s := a.Suspended; s.Active() && !slices.ContainsFunc(s.Hosts, func(host string) bool { return !removed(host) }) {
		if i := slices.IndexFunc(s.ImageHosts(), removed); i >= 0 {
			return fmt.Sprintf("the guest is suspended, and its memory is on %s", s.ImageHosts()[i])
		}
	}
	if a.Term == 0 || !a.Spec.HasWritableDisk() {
		return ""
	}
	for _, c := range slices.Backward(a.Unproven) {
		if removed(c.ProcessID.Host) {
			return fmt.Sprintf("%s was primary from term %d on and may hold a newer disk than all others", c.ProcessID.Host, c.Term)
		}
	}
	if removed(a.CurrentDisk.Host) {
		return fmt.Sprintf("the guest's current disk is on %s", a.CurrentDisk.Host)
	}
	return ""
}

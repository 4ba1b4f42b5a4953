package health

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// missingHost returns the host that should have the only current disk copy, if it has found another file or none instead.
func (f *Facts) missingHost() string {
	a := f.Guest
	host := a.CurrentDisk.Host
	if n := len(a.Unproven); n > 0 {
		host = a.Unproven[n-1].ProcessID.Host
	}
	if second := a.SecondDisk(); f.Hosts[host].Missing == "" || second != "" && f.Hosts[second].Missing == "" {
		return ""
	}
	return host
}

// missingCopy returns the Reason for missingHost. It offers the other host's copy if that is intact.
func (f *Facts) missingCopy(host string) Reason {
	from := host
	if i := slices.IndexFunc(f.Guest.Spec.Hosts, func(name string) bool {
		h, answers := f.Hosts[name]
		return answers && h.Missing == "" && !h.Inconsistent.unusable()
	}); i >= 0 {
		from = f.Guest.Spec.Hosts[i]
	}
	r := f.missingReason(host)
	r.Remedy += "restore a backup"
	flags := "--accept-loss REASON"
	if f.Hosts[from].Inconsistent.unusable() {
		flags += " --accept-inconsistent"
	}
	r.Remedy += fmt.Sprintf(", or start it from the disk of %s with `%s %s`: %s",
		from, textfmt.Shell("pollux", "guest", "start", f.Guest.Guest, "--host", from), flags, f.loss(from))
	return r
}

// missingReason returns the Reason for a host's missing copy. The caller appends the last resort to its Remedy.
func (f *Facts) missingReason(host string) Reason {
	h := f.Hosts[host]
	r := Reason{Code: NoDisk, Host: host, Since: h.NoteSince, Text: fmt.Sprintf("its current disk copy is not on %s any more: %s", host, h.Missing)}
	if h.Inconsistent == nil || !h.Inconsistent.ChangedInUse {
		r.Remedy = fmt.Sprintf("mount the right storage on %s: the guest then starts automatically. If that is impossible, ", host)
	}
	return r
}

// canResumeOn reports whether a host with a suspended guest's memory responds, and still has the disks that go with it.
func (f *Facts) canResumeOn(host string) bool { return f.answers(host) && f.Hosts[host].Missing == "" }

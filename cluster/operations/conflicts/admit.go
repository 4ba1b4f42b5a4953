package conflicts

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// InProgressError refuses a request until another operation has ended.
type InProgressError struct{ error }

// Admit returns an InProgressError if the request is refused, and otherwise a warning for each operation that it waits for or aborts.
func (q Request) Admit(running []Running) (warnings []string, err error) {
	for _, r := range running {
		switch q.During(r) {
		case Refused:
			return nil, InProgressError{r.refusal()}
		case Waits:
			warnings = append(warnings, fmt.Sprintf("the %s may have to wait for %s", q.Operation, r))
		case Aborts:
			warnings = append(warnings, fmt.Sprintf("the %s aborts %s", q.Operation, r))
		case Together:
		}
	}
	return warnings, nil
}

// String names the operation and its host.
func (r Running) String() string {
	if r.Operation == Move {
		return "the replica move to " + r.Host
	}
	return fmt.Sprintf("the %s on %s", r.name(), r.Host)
}

func (r Running) name() string { return cmp.Or(r.Job.Kind, string(r.Operation)) }

func (r Running) refusal() error {
	what := fmt.Sprintf("a %s of %s is in progress on %s", r.name(), r.Guest, r.Host)
	cancel := fmt.Sprintf("`pollux backup stop %s`", textfmt.Shell(r.Guest))
	switch {
	case r.Job.Final:
		return fmt.Errorf("%s: wait for it, since it can no longer be cancelled", what)
	case r.Job.Guest != "":
		cancel = fmt.Sprintf("`pollux guest cancel %s`", textfmt.Shell(r.Job.Guest))
	case r.Operation == Export:
		what = fmt.Sprintf("the disks of %s are being exported on %s", r.Guest, r.Host)
		cancel = fmt.Sprintf("`pollux guest export %s --stop`", textfmt.Shell(r.Guest))
	case r.Operation == Drill:
		what += ", and a replica serves one export or one drill at a time"
		cancel = fmt.Sprintf("`pollux guest drill %s --stop`", textfmt.Shell(r.Guest))
	}
	return fmt.Errorf("%s: wait for it, or cancel it with %s", what, cancel)
}

// ForHosts classifies a change of a guest's hosts.
func ForHosts(a raftstate.Assignment, hosts []string) Request {
	switch {
	case a.Mode != raftstate.Protected || slices.Contains(hosts, a.Replica.Host):
		return Request{Operation: Move}
	case len(hosts) == 1 || !a.Spec.HasWritableDisk():
		return Request{DropReplica, a.Replica.Host}
	}
	return Request{Move, a.Replica.Host}
}

// ForHardware classifies a hardware change. It returns false if the change is invalid, is deferred until the guest
// stops, or affects only cables and bridges.
func ForHardware(a raftstate.Assignment, h raftstate.Hardware) (Request, bool) {
	with, refused := a.With(h)
	if refused != "" {
		return Request{}, false
	}
	after := with.AfterHotplug().Spec
	if !a.Runs() { // a deferred change would take effect with a restore
		after = with.Next()
	}
	if !slices.Equal(a.Spec.DiskBytes(), after.DiskBytes()) || !slices.Equal(a.Spec.DiskIDs(), after.DiskIDs()) {
		return Request{Operation: DiskChange}, true
	}
	return Request{Operation: HardwareChange}, len(a.Spec.HardwareDifferences(after)) > 0
}

package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// factPriority lists the kinds of facts, the most important first. An unlisted kind, such as one from a later version,
// sorts last.
var factPriority = []string{
	ipc.FactEnded, ipc.FactFault, ipc.FactDoubt, ipc.FactPageLost, ipc.FactUnfit, ipc.FactMedium, ipc.FactLag, ipc.FactRequestsFailover, ipc.FactReplicaOff, ipc.FactNoStream,
	ipc.FactLeaving, ipc.FactCatchUp, ipc.FactNotice, ipc.FactStream,
}

// finding is a fact converted to a Reason.
type finding struct {
	Reason
	// cause is true if the fact explains a lack of protection. Other facts are shown after the causes.
	cause bool
}

// findings describes the facts of a process, the most important first.
func findings(s *ipc.Status) (all []finding) {
	facts := slices.Clone(s.Facts)
	weight := func(f ipc.Fact) int {
		if i := slices.Index(factPriority, f.Kind); i >= 0 {
			return i
		}
		return len(factPriority)
	}
	slices.SortStableFunc(facts, func(a, b ipc.Fact) int { return weight(a) - weight(b) })
	for _, f := range facts {
		if t := describeFact(f, s.ProcessID.Host); t.Text != "" {
			all = append(all, t)
		}
	}
	return all
}

// describeFact describes a fact of a process on the given host, including its host and start time.
func describeFact(f ipc.Fact, on string) finding {
	t := factText(f, on)
	if t.Host == "" {
		t.Host = on
	}
	t.Since = f.Since
	return t
}

// factText returns the text for a fact of a process on the given host. It is empty if users need not see the fact.
func factText(f ipc.Fact, on string) finding {
	cause := func(code, remedy, format string, a ...any) finding {
		return finding{Reason{Code: code, Text: fmt.Sprintf(format, a...), Remedy: remedy}, true}
	}
	also := func(format string, a ...any) finding { return finding{Reason: Reason{Text: fmt.Sprintf(format, a...)}} }
	switch f.Kind {
	case ipc.FactFault:
		return cause(HostFault, "see the log of "+on, "%s can no longer run the guest: %s", on, f.Text)
	case ipc.FactDoubt:
		return cause(Undecided, "", "the cluster is deciding whether %s still runs the guest: %s", on, f.Text)
	case ipc.FactPageLost:
		return cause(PageLost, "replace the memory module; once the guest has been stopped and started it can be protected again",
			"%s, which the guest has not accessed since: it keeps running, but can't be protected on %s", f.Text, on)
	case ipc.FactReplicaOff:
		return withHost(f.Host, cause(ReplicaOff, "", "%s: the guest continues without one until %v", f.Text, f.Until))
	case ipc.FactNoStream:
		if f.Text == "" {
			return finding{} // the primary is about to connect
		}
		remedy := ""
		if f.Cause == ipc.CauseUnreachable {
			remedy = fmt.Sprintf("check the replication link between %s and %s", on, f.Host)
		}
		return withHost(f.Host, cause(NoStream, remedy, "no checkpoint stream to the replica on %s: %s", f.Host, f.Text))
	case ipc.FactLeaving:
		if f.Text == "" {
			return withHost(f.Host, cause(Undecided, "", "the cluster is deciding whether the guest may continue without its replica"))
		}
		return withHost(f.Host, cause(Undecided, "", "the cluster is deciding whether the guest may continue without its replica: %s", f.Text))
	case ipc.FactUnfit:
		return cause(Unfit, "", "%s would be unable to run the guest: %s", on, f.Text)
	case ipc.FactMedium:
		return cause(NoMedium, "copy the same image there", "%s lacks the ISO image in the guest's drive: %s", on, f.Text)
	case ipc.FactLag:
		return cause(ReplicaLag, "check the storage of "+on+", or move the replica", "the replica on %s is lagging, which would delay a failover: %s", on, f.Text)
	case ipc.FactRequestsFailover:
		return also("%s is requesting a failover: %s", on, f.Text)
	case ipc.FactCatchUp:
		return also("the guest is waiting for the replica to catch up")
	case ipc.FactStream, ipc.FactEvacuate:
		return finding{}
	case ipc.FactMemoryCopy, ipc.FactSwitchover, ipc.FactRestart, ipc.FactFallback, ipc.FactNoMirror, ipc.FactAwaitsBoot, ipc.FactBooting:
		return finding{} // see mirror.go
	}
	return also("%s", f.Text)
}

func withHost(host string, t finding) finding {
	t.Host = host
	return t
}

// statusNotes describes the conditions that a process reports in dedicated fields, and that belong in the same
// sentence.
func statusNotes(s *ipc.Status) (all []string) {
	if s.NoRoom != "" {
		all = append(all, s.NoRoom)
	}
	if s.Kept != "" {
		all = append(all, pausedText(s.Kept))
	}
	if s.Freeze != nil && !s.Freeze.Until.IsZero() {
		all = append(all, "the guest's file systems are frozen for a backup or snapshot, until "+ipc.At(s.Freeze.Until).String()+" at the latest")
	}
	if s.Freeze != nil && s.Freeze.FullBackup != "" {
		all = append(all, fullBackupText(s.Freeze.FullBackup))
	}
	return all
}

func fullBackupText(why ipc.FullBackup) string {
	const risk = "freezes may count as full backups in Windows, and break SQL Server's differential backups: "
	if why == ipc.OldAgent {
		return risk + "install the guest agent of virtio-win 0.1.262 or later"
	}
	return risk + fmt.Sprintf("allow guest-exec in the agent, or set the DWORD %s to %d in %s", ipc.VSSOption, ipc.VSSCopyOnly, ipc.VSSKey)
}

// Describe summarizes a process's own report in one sentence. That is Status.Detail, for views of a single process.
func Describe(s *ipc.Status) string {
	all := statusNotes(s)
	for _, t := range findings(s) {
		all = append(all, t.text(false))
	}
	return strings.Join(all, "; ")
}

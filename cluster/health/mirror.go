package health

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// CanFailOver reports whether a guest in that state would continue or restart on its replica's host.
func CanFailOver(state string) bool { return state == Protected || state == Mirrored }

// AsConfigured reports whether a guest has at least the protection that its mode asks for.
func AsConfigured(a *raftstate.Assignment, state string) bool {
	return CanFailOver(state) && !a.Degraded()
}

// MirrorPromise describes the protection of a mirrored guest.
func MirrorPromise(primary, replica string) string {
	return fmt.Sprintf("restarts on %s if %s is lost", replica, primary)
}

// MemoryCopy is the progress of copying a mirrored guest's memory to its replica.
type MemoryCopy struct {
	Done, Total uint64 // bytes
	Switchover  bool   // a switchover follows the copy
}

// PreparesSwitchover reports whether a switchover is waiting for a memory copy.
func (h Health) PreparesSwitchover() bool { return h.Copy != nil && h.Copy.Switchover }

func (f *Facts) memoryCopy() *MemoryCopy {
	s := f.running()
	if s.Fact(ipc.FactMemoryCopy, ipc.FactSwitchover) == nil {
		return nil
	}
	return &MemoryCopy{Done: min(s.SyncDone, s.SyncTotal), Total: s.SyncTotal, Switchover: s.Fact(ipc.FactSwitchover) != nil}
}

// mirrored describes a guest in the state Mirrored.
func (f *Facts) mirrored() string {
	text := MirrorPromise(f.Guest.Primary.Host, f.Guest.Replica.Host)
	switch c, fallback := f.memoryCopy(), f.primaryFact(ipc.FactFallback); {
	case c != nil && c.Total == 0 && f.primaryFact(ipc.FactPageLost) != nil:
		return fmt.Sprintf("%s; its memory can't be copied until it is restarted: %s", text, f.primaryFact(ipc.FactPageLost).Text)
	case c != nil:
		purpose := "to make it fault tolerant"
		if c.Switchover {
			purpose = "for a switchover"
		}
		return fmt.Sprintf("%s; copying its memory %s: %d %%%s", text, purpose, min(99, 100*c.Done/max(c.Total, 1)), f.running().Sync.Pace())
	case !f.Guest.Degraded():
		return text
	case fallback != nil:
		return fmt.Sprintf("%s; its replica was too slow for checkpoints, which are tried again at %v", text, fallback.Until)
	}
	return text + "; it is fault tolerant once its memory is copied"
}

// pendingMirror returns why a fault-tolerant guest's mirror settings have not taken effect, or "".
func (f *Facts) pendingMirror() string {
	a := f.Guest
	if !a.FaultTolerant() || !a.MayMirror() {
		return ""
	}
	for _, processID := range a.ProcessIDs() {
		if p := f.process(processID); p != nil && p.Status != nil && !p.Mirrors {
			return fmt.Sprintf("it keeps using checkpoints: its process on %s is too old for mirror mode, and `pollux guest renew %s` replaces it", processID.Host, textfmt.Shell(a.Guest))
		}
	}
	if a.Spec.Mode == raftstate.Mirror {
		return "changing to mirror mode"
	}
	return ""
}

// pendingRestart returns what a mirror that has lost its primary is waiting for, or "".
func (f *Facts) pendingRestart() string {
	a := f.Guest
	if f.reportedMode(a.Replica) != Deciding {
		return ""
	}
	fact := f.process(a.Replica).Status.Fact(ipc.FactSuspects)
	if fact == nil {
		return ""
	}
	text := fmt.Sprintf("%s restarts it unless %s responds within %v: %s", a.Replica.Host, a.Primary.Host, a.Spec.RestartDelay(), fact.Text)
	return Reason{Text: text, Since: fact.Since}.text(false)
}

// Restarts reports, from its primary's status, whether a guest has failed over to its mirror and is not up yet.
func Restarts(a *raftstate.Assignment, s *ipc.Status) bool {
	return a.Runs() && a.Restarts() && s != nil && (s.Term < a.Restarted || s.Fact(ipc.FactAwaitsBoot, ipc.FactBooting) != nil)
}

func (f *Facts) restart() *Reason {
	p := f.process(f.Guest.Primary)
	if p == nil || !Restarts(&f.Guest, p.Status) {
		return nil
	}
	r := &Reason{Code: Restarting, Host: p.ProcessID.Host, Text: fmt.Sprintf("restarting on %s after a failover", p.ProcessID.Host)}
	if fact := p.Status.Fact(ipc.FactAwaitsBoot, ipc.FactBooting); fact != nil {
		r.Since = fact.Since
	}
	return r
}

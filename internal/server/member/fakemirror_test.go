package member

import (
	"os"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// Files beside a guest's disk that control its stand-in.
const (
	copyHangs     = ".copying" // a memory copy stays at a quarter
	replicaIsSlow = ".slow"
)

// fakeMirror is the stand-in's state in mirror mode. Its functions need fake.mu.
type fakeMirror struct {
	switchover bool
	booted     pact.Term // the restart that OrderBoot has allowed
}

func (f *fake) has(suffix string) bool {
	_, err := os.Stat(f.cfg.Disks[0] + suffix)
	return err == nil
}

func (f *fake) wantsMirror() bool {
	wanted := f.a.Spec.Mode == pact.Mirror || f.a.Spec.MirrorAfterMS != 0 && f.has(replicaIsSlow)
	return wanted && !f.mirror.switchover && f.cfg.Spec.Cmdline != "old"
}

func (f *fake) awaitsBoot() bool {
	return f.a.Restarts() && len(f.a.Spec.StartAfter) > 0 && f.mirror.booted != f.a.Restarted
}

func (f *fake) changeMode() {
	switch {
	case f.a.FaultTolerant() && f.mirror.switchover:
		f.propose(pact.Command{Kind: pact.Switchover, Epoch: 50})
	case f.a.FaultTolerant() && f.wantsMirror():
		f.propose(pact.Command{Kind: pact.DropMemory})
	case f.a.Mirrored && !f.wantsMirror() && !f.has(copyHangs):
		f.propose(pact.Command{Kind: pact.ProtectMemory, Epoch: 45})
	}
}

func (f *fake) mirrorStatus(s *link.Status) {
	if !f.a.MayMirror() || s.Role != link.RolePrimary {
		return
	}
	s.Facts = []link.Fact{}
	add := func(kind string, holds bool) {
		if holds {
			s.Facts = append(s.Facts, link.Fact{Kind: kind})
		}
	}
	add(link.FactAwaitsBoot, f.awaitsBoot())
	add(link.FactBooting, f.a.Restarts() && !f.awaitsBoot())
	add(link.FactSwitchover, f.mirror.switchover)
	add(link.FactFallback, f.a.Degraded() && f.wantsMirror())
	if add(link.FactMemoryCopy, f.a.Mirrored && !f.wantsMirror()); s.Fact(link.FactMemoryCopy) != nil {
		s.SyncDone, s.SyncTotal = 1, 4
	}
}

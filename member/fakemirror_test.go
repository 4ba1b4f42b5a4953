package member

import (
	"os"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Files beside a guest's disk that control its stand-in.
const (
	copyHangs     = ".copying" // a memory copy stays at a quarter
	replicaIsSlow = ".slow"
)

// fakeMirror is the stand-in's state in mirror mode. Its functions need fake.mu.
type fakeMirror struct {
	switchover bool
	booted     raftstate.Term // the restart that CommandBoot has allowed
}

func (f *fake) has(suffix string) bool {
	_, err := os.Stat(f.cfg.Disks[0] + suffix)
	return err == nil
}

func (f *fake) wantsMirror() bool {
	wanted := f.a.Spec.Mode == raftstate.Mirror || f.a.Spec.MirrorAfterMS != 0 && f.has(replicaIsSlow)
	return wanted && !f.mirror.switchover && f.cfg.Spec.Cmdline != "old"
}

func (f *fake) awaitsBoot() bool {
	return f.a.Restarts() && len(f.a.Spec.StartAfter) > 0 && f.mirror.booted != f.a.Restarted
}

func (f *fake) changeMode() {
	switch {
	case f.a.FaultTolerant() && f.mirror.switchover:
		f.propose(raftstate.Command{Kind: raftstate.Switchover, Epoch: 50})
	case f.a.FaultTolerant() && f.wantsMirror():
		f.propose(raftstate.Command{Kind: raftstate.DropMemory})
	case f.a.Mirrored && !f.wantsMirror() && !f.has(copyHangs):
		f.propose(raftstate.Command{Kind: raftstate.ProtectMemory, Epoch: 45})
	}
}

func (f *fake) mirrorStatus(s *ipc.Status) {
	if !f.a.MayMirror() || s.Role != ipc.RolePrimary {
		return
	}
	s.Facts = []ipc.Fact{}
	add := func(kind string, holds bool) {
		if holds {
			s.Facts = append(s.Facts, ipc.Fact{Kind: kind})
		}
	}
	add(ipc.FactAwaitsBoot, f.awaitsBoot())
	add(ipc.FactBooting, f.a.Restarts() && !f.awaitsBoot())
	add(ipc.FactSwitchover, f.mirror.switchover)
	add(ipc.FactFallback, f.a.Degraded() && f.wantsMirror())
	if add(ipc.FactMemoryCopy, f.a.Mirrored && !f.wantsMirror()); s.Fact(ipc.FactMemoryCopy) != nil {
		s.SyncDone, s.SyncTotal = 1, 4
	}
}

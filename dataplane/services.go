package dataplane

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/legacy"
)

var errNotRunningHere = errors.New("the guest is not running here")

// listenAgent creates the guest agent's socket. It answers only while the guest runs here.
func (p *process) listenAgent() (err error) {
	if p.cfg.AgentSocket == "" {
		return nil
	}
	p.agent, err = qga.Listen(p.cfg.AgentSocket, func(b []byte) (int, error) {
		if p.roles.Engine() == nil {
			return 0, errNotRunningHere
		}
		return p.machine.AgentInput(b)
	})
	return err
}

// agentOutput forwards the guest agent's output once it has been released.
func (p *process) agentOutput(b []byte) {
	if p.agent != nil {
		p.agent.Output(b)
	}
}

// setBalloon asks the guest to keep only the given number of bytes of its memory.
func (p *process) setBalloon(keep uint64) {
	size := p.cfg.Spec.MemoryBytes
	if err := p.machine.SetBalloon(size - min(keep, size)); err != nil {
		p.log.Error("the balloon is not moved", zap.Error(err))
		p.notifyChange(err.Error())
	}
}

// balloon returns the balloon's status, or nil if the guest has no balloon driver and no target is set.
func (p *process) balloon() *ipc.Balloon {
	s := p.machine.Balloon()
	if !s.Driver && s.Target == 0 {
		return nil
	}
	size := p.cfg.Spec.MemoryBytes
	return &ipc.Balloon{
		Driver: s.Driver, Target: size - min(s.Target, size), Current: size - min(s.Actual, size), Discarded: s.Discarded,
		Total: s.Stats.Total, Free: s.Stats.Free, Available: s.Stats.Available, Caches: s.Stats.Caches,
	}
}

// generation returns the VM generation ID with which a guest boots or resumes a snapshot. The ID is derived from the
// Raft state:
//
//   - the cluster and the guest. Created distinguishes it from an earlier guest of the same name, or a copy in another
//     cluster;
//   - Rewound, the term of the last start from a disk copy that was not known to be current, which begins a new history
//     of the same guest.
//
// Everything else keeps the ID: a failover or switchover (it is part of the machine state), a reboot, and a plain cold
// start from the current disk. A disk file that is replaced outside Pollux is not detected.
func generation(cluster string, a raftstate.Assignment) (id legacy.GenerationID) {
	h := sha256.New()
	for _, s := range []string{"pollux vm generation", cluster, a.IdentitySeed()} {
		h.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(s))))
		h.Write([]byte(s))
	}
	h.Write(binary.LittleEndian.AppendUint64(nil, a.Created))
	h.Write(binary.LittleEndian.AppendUint64(nil, uint64(a.Rewound)))
	copy(id[:], h.Sum(nil))
	return id
}

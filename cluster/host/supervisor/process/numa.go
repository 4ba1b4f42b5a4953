package process

import (
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/numa"
)

// nodeClaims tracks the NUMA claims of the host's live processes. Replicas count in full, because they run the guest
// after a failover.
type nodeClaims struct {
	mu     sync.Mutex
	claims map[*numa.Claim]<-chan struct{} // closed at the exit; nil while the process starts
}

// start calls spawn, and places its process on a node. A placement that fails is only logged.
func (n *nodeClaims) start(nodes numa.Topology, c ipc.ProcessConfig, spawn func() (*Process, error)) (p *Process, err error) {
	if len(nodes) == 0 {
		return spawn()
	}
	n.mu.Lock()
	claim := nodes.Place(c.Spec.MemoryBytes, c.Spec.CPUs, n.living())
	n.claims[&claim] = nil
	n.mu.Unlock()
	unplaced := nodes.Launch(claim.Node, func() { p, err = spawn() })
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case err != nil:
		delete(n.claims, &claim)
		return nil, err
	case unplaced != nil:
		p.log.Warn("NUMA placement failed", zap.Error(unplaced))
	case claim.Node == numa.Interleaved:
		p.log.Info("no NUMA node has enough free memory for the guest: its memory is interleaved")
	default:
		p.log.Info("process placed on a NUMA node", zap.Int("node", claim.Node))
	}
	n.claims[&claim] = p.exited
	return p, nil
}

// adopt records the processes of an earlier daemon.
func (n *nodeClaims) adopt(nodes numa.Topology, found []*Process) {
	if len(nodes) == 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range found {
		claim := numa.Claim{Node: nodes.NodeOf(p.proc.Pid), Bytes: p.spec.MemoryBytes, VCPUs: p.spec.CPUs}
		n.claims[&claim] = p.exited
	}
}

// living drops the claims of processes that have exited, and returns the others. The caller holds n.mu.
func (n *nodeClaims) living() (all []numa.Claim) {
	for claim, exited := range n.claims {
		select {
		case <-exited:
			delete(n.claims, claim)
		default:
			all = append(all, *claim)
		}
	}
	return all
}

// Package numa places guests' processes on NUMA nodes and exempts them from automatic NUMA balancing.
//
// Balancing unmaps pages to sample accesses, and KVM logs the next access to such a page as a write. The kernel skips
// memory that has an explicit policy (vma_policy_mof in mm/mempolicy.c). The policy is set on all threads rather than
// with mbind, so it also covers mappings that a confined process creates later.
package numa

const (
	// replicationCPUs are reserved for each process besides its vCPUs.
	replicationCPUs = 2
	// guestPercent of a node's memory may be promised to guests.
	guestPercent = 90
	// Interleaved is the Claim.Node of a process that uses all nodes.
	Interleaved = -1
)

// Claim is what a process may come to use. Memory is allocated on first use, so a node's free memory does not show it.
type Claim struct {
	Node  int
	Bytes uint64
	VCPUs int
}

// Place returns the least loaded node with capacity for a guest's memory and vCPUs, or Interleaved. It never
// overcommits a node's CPUs, because a pinned guest could not use idle ones elsewhere.
func (t Topology) Place(bytes uint64, vcpus int, others []Claim) Claim {
	best, least := Claim{Interleaved, bytes, vcpus}, 2.0
	nodes := t.usable()
	for _, n := range nodes {
		memory, cpus := bytes, vcpus+replicationCPUs
		for _, c := range others {
			switch c.Node {
			case n.ID:
				memory, cpus = memory+c.Bytes, cpus+c.VCPUs+replicationCPUs
			case Interleaved:
				memory += c.Bytes / uint64(len(nodes))
			}
		}
		load := max(float64(memory)/float64(n.Bytes*guestPercent/100), float64(cpus)/float64(n.CPUs.Count()))
		if load <= 1 && load < least && bytes <= n.AvailableBytes {
			best.Node, least = n.ID, load
		}
	}
	return best
}

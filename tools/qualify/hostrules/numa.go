package hostrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// NUMA describes the host's nodes.
type NUMA struct {
	Nodes        int
	Memoryless   int // nodes with CPUs only
	LargestBytes uint64
	Balancing    bool  // kernel.numa_balancing
	PolicyError  error // why no memory policy can be set
}

var numaQuestion = qualify.Question{ID: "memory.numa", Area: AreaMemory, Title: "NUMA"}

func (n NUMA) check() qualify.Check {
	const allow = "Allow the system calls get_mempolicy and set_mempolicy; in a container, add CAP_SYS_NICE."
	seen := fmt.Sprintf("%d nodes of up to %s", n.Nodes, textfmt.Size(n.LargestBytes))
	switch {
	case n.Nodes < 2:
		return numaQuestion.Passed("one node")
	case n.PolicyError != nil && n.Balancing:
		return numaQuestion.Warning(fmt.Sprintf("%s; automatic balancing turns guests' reads into dirty pages (%v)", seen, n.PolicyError), allow+" Or set kernel.numa_balancing = 0.")
	case n.PolicyError != nil:
		return numaQuestion.Warning(fmt.Sprintf("%s; guests can't be kept on one node (%v)", seen, n.PolicyError), allow)
	case n.Memoryless > 0:
		return numaQuestion.Warning(fmt.Sprintf("%s; %d with CPUs but no memory", seen, n.Memoryless), "Distribute the memory modules evenly over the sockets and channels.")
	case n.Balancing:
		return numaQuestion.Passed(seen + "; a memory policy exempts guests from automatic balancing")
	}
	return numaQuestion.Passed(seen + "; automatic balancing is off")
}

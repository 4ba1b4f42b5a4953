package numa

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxIDs is how many CPUs or nodes a unix.CPUSet holds.
const maxIDs = 1024

// Node is a NUMA node. It may lack CPUs or memory.
type Node struct {
	ID             int
	CPUs           unix.CPUSet
	Bytes          uint64
	AvailableBytes uint64 // free or reclaimable
}

// Topology is a host's nodes. It is empty on a kernel without NUMA.
type Topology []Node

// Read reads the topology from a sysfs mount. Unreadable values are zero.
func Read(sysfs string) (t Topology) {
	text := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(sysfs, "devices/system/node", name))
		return string(b)
	}
	online := parseList(text("online"))
	for id := range maxIDs {
		if online.IsSet(id) {
			t = append(t, parseNode(id, text(fmt.Sprintf("node%d/cpulist", id)), text(fmt.Sprintf("node%d/meminfo", id))))
		}
	}
	return t
}

func parseNode(id int, cpulist, meminfo string) Node {
	n := Node{ID: id, CPUs: parseList(cpulist)}
	for line := range strings.Lines(meminfo) {
		if f := strings.Fields(line); len(f) == 5 { // Node 0 MemFree: 1024 kB
			switch kib, _ := strconv.ParseUint(f[3], 10, 64); f[2] {
			case "MemTotal:":
				n.Bytes = kib << 10
			case "MemFree:", "Active(file):", "Inactive(file):", "SReclaimable:":
				n.AvailableBytes += kib << 10
			}
		}
	}
	return n
}

// parseList parses a list such as "0-3,8".
func parseList(list string) (set unix.CPUSet) {
	for part := range strings.SplitSeq(strings.TrimSpace(list), ",") {
		var first, last uint16
		if n, _ := fmt.Sscanf(part, "%d-%d", &first, &last); n > 0 {
			for i := first; i <= max(first, last) && i < maxIDs; i++ {
				set.Set(int(i))
			}
		}
	}
	return set
}

// Managed returns the nodes on which this process should place its children, limited to its cpuset and affinity. It is
// empty if there is no choice, if policies can't be used, or if the operator has given the process a policy.
func Managed() Topology {
	var cpus unix.CPUSet
	allowed, err := getPolicy(memsAllowed)
	if err != nil || allowed.nodes.Count() < 2 || unix.SchedGetaffinity(0, &cpus) != nil {
		return nil
	}
	if own, err := getPolicy(0); err != nil || own.mode != modeDefault {
		return nil
	}
	return Read("/sys").restrict(cpus, allowed.nodes)
}

func (t Topology) restrict(cpus, nodes unix.CPUSet) (allowed Topology) {
	for _, n := range t {
		for i := range cpus {
			n.CPUs[i] &= cpus[i]
		}
		if nodes.IsSet(n.ID) {
			allowed = append(allowed, n)
		}
	}
	return allowed.usable()
}

// usable leaves out nodes without memory, and those without CPUs, whose memory is often of a slower kind.
func (t Topology) usable() Topology {
	return slices.DeleteFunc(slices.Clone(t), func(n Node) bool { return n.Bytes == 0 || n.CPUs.Count() == 0 })
}

// NodeOf returns the node to which a running process is pinned, or Interleaved.
func (t Topology) NodeOf(pid int) int {
	var cpus unix.CPUSet
	if unix.SchedGetaffinity(pid, &cpus) == nil {
		for _, n := range t {
			if n.CPUs == cpus {
				return n.ID
			}
		}
	}
	return Interleaved
}

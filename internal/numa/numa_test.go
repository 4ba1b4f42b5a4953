package numa

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func node(id int, cpus string, gib, cachedGiB int) Node {
	return parseNode(id, cpus+"\n", fmt.Sprintf("Node %[1]d MemTotal: %[2]d kB\nNode %[1]d Inactive(file): %[3]d kB\nNode %[1]d HugePages_Total: 0\n", id, gib<<20, cachedGiB<<20))
}

func TestPlace(t *testing.T) {
	two := Topology{node(0, "0-7,16-23", 64, 60), node(1, "8-15,24-31", 64, 60)}
	for name, c := range map[string]struct {
		nodes  Topology
		guests [][3]int // GiB, vCPUs, the right node
	}{
		"guests are spread":            {two, [][3]int{{8, 2, 0}, {8, 2, 1}, {8, 2, 0}, {8, 2, 1}}},
		"untouched memory counts":      {two, [][3]int{{40, 1, 0}, {40, 1, 1}, {20, 1, Interleaved}}},
		"larger than a node":           {two, [][3]int{{80, 1, Interleaved}, {20, 1, Interleaved}, {4, 1, 0}}},
		"replication needs CPUs":       {two, [][3]int{{1, 15, Interleaved}, {1, 14, 0}}},
		"CPUs are not overcommitted":   {two, [][3]int{{1, 8, 0}, {1, 8, 1}, {1, 8, Interleaved}}},
		"another process fills a node": {Topology{node(0, "0-7", 64, 2), two[1]}, [][3]int{{8, 1, 1}}},
		"nodes without CPUs or memory": {Topology{node(0, "", 512, 512), node(2, "0-7", 0, 0), node(8, "8,9,10", 16, 16)}, [][3]int{{8, 1, 8}}},
		"cpuset.cpus":                  {two.restrict(parseList("6-11"), parseList("0-1")), [][3]int{{1, 2, 1}, {1, 2, Interleaved}}},
		"cpuset.mems":                  {two.restrict(parseList("0-31"), parseList("1")), [][3]int{{1, 2, 1}, {1, 2, 1}}},
	} {
		var claims []Claim
		for i, g := range c.guests {
			if claims = append(claims, c.nodes.Place(uint64(g[0])<<30, g[1], claims)); claims[i].Node != g[2] {
				t.Errorf("%s: guest %d is on node %d, want %d", name, i, claims[i].Node, g[2])
			}
		}
	}
}

// Also where the kernel or a container refuses policies, the process must start.
func TestLaunch(t *testing.T) {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	allowed, _ := getPolicy(memsAllowed)
	nodes := append(Read("/sys").restrict(cpus, allowed.nodes), Node{ID: maxIDs - 1})
	for id, want := range map[int]string{nodes[0].ID: " prefer", Interleaved: " interleave:", maxIDs - 1: ""} {
		cmd := exec.Command("cat", "/proc/self/numa_maps")
		var out []byte
		err := nodes.Launch(id, func() { out, _ = cmd.Output() })
		works := want != "" && len(nodes) > 1 && Probe() == nil
		if cmd.Process == nil || works != (err == nil) || works && !strings.Contains(string(out), want) {
			t.Errorf("node %d: %v: %s", id, err, out)
		}
	}
}

func FuzzNode(f *testing.F) {
	f.Add("0-3,8,1000-65535", "Node 0 MemTotal: 1024 kB\nNode 0 MemFree: 512 kB\n")
	f.Fuzz(func(t *testing.T, cpulist, meminfo string) {
		n := parseNode(0, cpulist, meminfo)
		if c := (Topology{n}).Place(4096, 1, nil); c.Node == 0 && (n.Bytes < 4096 || n.CPUs.Count() <= replicationCPUs) {
			t.Errorf("a guest is placed on %+v", n)
		}
	})
}

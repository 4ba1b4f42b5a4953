// Command numaprobe runs on a host with two NUMA nodes. It reads each kind of mapping of guest memory until automatic balancing has
// scanned the process, and prints which kinds had page faults.
//
//	numaprobe default    without a memory policy
//	numaprobe exempt     as a data plane
//	numaprobe placed ARG started on the last node, as by the daemon
//	numaprobe overflow   fills more memory than that node has
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/numa"
	"github.com/pollux-ha/pollux/vmm/memory"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	runtime.LockOSThread()
	nodes := numa.Read("/sys")
	last := nodes[len(nodes)-1]
	switch os.Args[1] {
	case "placed":
		cmd := exec.Command(os.Args[0], os.Args[2])
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		must(nodes.Launch(last.ID, func() { must(cmd.Run()) }))
	case "overflow":
		filled(last.Bytes + 1<<20)
	case "exempt":
		must(numa.Exempt())
		fallthrough
	default:
		watch(nodes)
	}
}

func filled(bytes uint64) *memory.RAM {
	ram, err := memory.New(bytes)
	must(err)
	touch(ram.Bytes())
	return ram
}

func touch(mem []byte) {
	for at := 0; at < len(mem); at += memory.PageSize {
		mem[at]++
	}
}

func watch(nodes numa.Topology) {
	must(unix.SchedSetaffinity(0, &nodes[1].CPUs))
	shared, lockstep, repaired := filled(1<<20), filled(1<<20), filled(1<<20)
	must(lockstep.SplitImage())
	must(lockstep.Branch())
	for page := range repaired.Pages() {
		must(repaired.Replace(page, make([]byte, memory.PageSize)))
	}
	views := map[string][]byte{"shared": shared.Bytes(), "image": lockstep.ImageBytes(), "private": lockstep.Bytes(), "repaired": repaired.Bytes()}
	for _, mem := range views {
		touch(mem)
	}
	must(unix.SchedSetaffinity(0, &nodes[0].CPUs))
	counts := map[string]int64{}
	for end := scans() + 3; scans() < end; {
		for name, mem := range views {
			before := faults()
			for at := 0; at < len(mem); at += memory.PageSize {
				if mem[at] == 0 {
					log.Fatal("a page has lost its content")
				}
			}
			counts[name] += faults() - before
		}
	}
	for name, n := range counts {
		fmt.Println(name, n)
	}
}

func faults() int64 {
	var u unix.Rusage
	must(unix.Getrusage(unix.RUSAGE_THREAD, &u))
	return u.Minflt
}

var scanSeq = regexp.MustCompile(`numa_scan_seq\s*:\s*(\d+)`)

// scans is how often balancing has gone through the address space.
func scans() int {
	b, err := os.ReadFile("/proc/self/sched")
	must(err)
	n, err := strconv.Atoi(string(scanSeq.FindSubmatch(b)[1]))
	must(err)
	return n
}

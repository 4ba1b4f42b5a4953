package memguard

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// A cgroup's limit covers what mlock would miss: unmapped pages of a memfd, the daemon's buffers, helpers, and
// processes that an earlier daemon started. It holds on every NUMA node.
const (
	cgroupRoot = "sys/fs/cgroup"
	swapMax    = "memory.swap.max"
	// ownCgroup is created for a daemon in the root cgroup, which has no limits.
	ownCgroup = "/pollux"
)

// CanPreventSwapping reports whether the host has the memory controller of cgroup v2.
func CanPreventSwapping(root string) bool {
	return strings.Contains(read(root, cgroupRoot, "cgroup.controllers"), "memory")
}

// preventSwapping sets the limit even on a host without swap space, because swap may be added later.
func (g *Guard) preventSwapping() error {
	err := g.limitSwap()
	if err == nil || !strings.Contains(read(g.root, "proc/swaps"), "\n") { // the first line is a heading
		return nil
	}
	return fmt.Errorf("guest memory could be written to swap space (%w): run `swapoff -a` and remove swap from /etc/fstab, or start the daemon in a cgroup with %s = 0", err, swapMax)
}

func (g *Guard) limitSwap() error {
	_, group, found := strings.Cut("\n"+read(g.root, "proc/self/cgroup"), "\n0::")
	if group, _, _ = strings.Cut(group, "\n"); !found || !CanPreventSwapping(g.root) {
		return errors.New("the host does not use the memory controller of cgroup v2")
	}
	top := filepath.Join(g.root, cgroupRoot)
	for dir := path.Clean("/" + group); ; dir = path.Dir(dir) {
		if read(top, dir, swapMax) == "0" {
			return nil
		}
		if dir == "/" {
			break
		}
	}
	if group != "/" || read(top, swapMax) != "" { // the root of a container has limits
		return write("0", top, group, swapMax)
	}
	if err := errors.Join(write("+memory", top, "cgroup.subtree_control"), os.MkdirAll(top+ownCgroup, 0o755)); err != nil {
		return err
	}
	if err := write("0", top, ownCgroup, swapMax); err != nil {
		return err
	}
	return write(strconv.Itoa(os.Getpid()), top, ownCgroup, "cgroup.procs")
}

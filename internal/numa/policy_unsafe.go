package numa

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// See set_mempolicy(2). MPOL_BIND is never chosen: it invokes the OOM killer while other nodes have memory.
const (
	modeDefault       = 0
	modePreferred     = 1
	modeInterleave    = 3
	modeLocal         = 4
	modePreferredMany = 5
	flagBalancing     = 1 << 13
	memsAllowed       = 1 << 2 // for get_mempolicy
	maxNode           = maxIDs + 1
)

type policy struct {
	mode  int32
	nodes unix.CPUSet
}

func callError(name string, errno syscall.Errno) error {
	if errno == 0 {
		return nil
	}
	return os.NewSyscallError(name, errno)
}

func getPolicy(flags uintptr) (p policy, err error) {
	_, _, errno := unix.Syscall6(unix.SYS_GET_MEMPOLICY, uintptr(unsafe.Pointer(&p.mode)), uintptr(unsafe.Pointer(&p.nodes)), maxNode, 0, flags, 0)
	return p, callError("get_mempolicy", errno)
}

// set applies to the calling thread.
func (p policy) set() error {
	_, _, errno := unix.Syscall(unix.SYS_SET_MEMPOLICY, uintptr(p.mode), uintptr(unsafe.Pointer(&p.nodes)), maxNode)
	return callError("set_mempolicy", errno)
}

// Exempt exempts this process from automatic balancing. It keeps an inherited placement.
func Exempt() error {
	if len(Read("/sys")) < 2 {
		return nil
	}
	p, err := getPolicy(0)
	switch {
	case err != nil:
		return err
	case p.mode == modeDefault:
		p = policy{mode: modeLocal}
	case p.mode&flagBalancing == 0:
		return nil
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_SET_MEMPOLICY, uintptr(p.mode&^flagBalancing), uintptr(unsafe.Pointer(&p.nodes)), maxNode)
	return callError("set_mempolicy", errno)
}

// Probe returns an error if policies can't be set, as in some containers.
func Probe() (err error) {
	onSpareThread(func() { err = policy{mode: modeLocal}.set() })
	return err
}

// Launch calls start on a thread whose child processes inherit a placement: a node, or Interleaved. It calls start even
// if it returns an error.
func (t Topology) Launch(node int, start func()) (err error) {
	onSpareThread(func() {
		err = t.enter(node)
		start()
	})
	return err
}

func (t Topology) enter(node int) error {
	all := policy{mode: modeInterleave}
	for _, n := range t {
		if all.nodes.Set(n.ID); n.ID != node {
			continue
		}
		// Unlike modePreferred, this wakes kswapd when the node is full of page cache.
		p := policy{mode: modePreferredMany}
		p.nodes.Set(n.ID)
		err := p.set()
		if errors.Is(err, unix.EINVAL) { // before Linux 5.15
			p.mode = modePreferred
			err = p.set()
		}
		if err != nil {
			return err
		}
		return os.NewSyscallError("sched_setaffinity", unix.SchedSetaffinity(0, &n.CPUs))
	}
	return all.set()
}

// onSpareThread calls fn on a thread that exits afterwards.
func onSpareThread(fn func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread never exits
			defer runtime.UnlockOSThread()
			onSpareThread(fn)
			return
		}
		fn()
	}()
	<-done
}

package process

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

const (
	// silentAfter is the age of the last status from which the kernel is asked about a process. It decides nothing,
	// and only spares healthy processes the query.
	silentAfter = 2 * time.Second
	// flagExiting is the kernel's PF_EXITING. A thread that has it never runs the program or a system call again.
	flagExiting = 0x4
)

// Stopped reports whether there is evidence that the process runs no vCPU and sends no output, whatever its last status
// says. It may still take minutes to free a large guest's memory. The evidence is one of:
//
//   - It has closed its control socket, which it does only after it has stopped its guest.
//   - The kernel shows all of its threads as exiting, as after a kill or a crash.
//
// A kill alone is no evidence: a thread that is blocked in the kernel may still complete a write.
func (p *Process) Stopped() bool {
	p.mu.Lock()
	closed, silent := p.controlClosed, time.Since(p.statusAt) > silentAfter
	p.mu.Unlock()
	return closed || p.hasExited() || silent && exiting(filepath.Join("/proc", strconv.Itoa(p.PID()), "task"))
}

// exiting reports whether all threads in a process's task directory are exiting.
func exiting(dir string) bool {
	before := threads(dir)
	for _, thread := range before {
		stat, err := os.ReadFile(filepath.Join(dir, thread, "stat"))
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // after the name, which may contain anything
		const flagsField = 6
		if err != nil || len(fields) <= flagsField {
			return false
		}
		if flags, err := strconv.ParseUint(string(fields[flagsField]), 10, 64); err != nil || flags&flagExiting == 0 {
			return false
		}
	}
	// A listing can miss threads while others start or end.
	return len(before) > 0 && slices.Equal(before, threads(dir))
}

// threads lists a task directory, or returns nil if it can't.
func threads(dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

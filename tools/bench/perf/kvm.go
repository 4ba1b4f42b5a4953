package perf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	debugDir = "/sys/kernel/debug"
	kvmDir   = debugDir + "/kvm"
)

// KVMCounters returns KVM's cumulative counters, such as exits, for all VMs of this host. It mounts debugfs if
// necessary, so the caller needs its own mount namespace.
func KVMCounters() (map[string]uint64, error) {
	if _, err := os.Stat(kvmDir); errors.Is(err, os.ErrNotExist) {
		if err := unix.Mount("debugfs", debugDir, "debugfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
			return nil, fmt.Errorf("mount debugfs, which has KVM's counters: %w", err)
		}
	}
	entries, err := os.ReadDir(kvmDir)
	if err != nil {
		return nil, fmt.Errorf("list KVM's counters: %w", err)
	}
	counters := make(map[string]uint64)
	for _, e := range entries {
		if e.IsDir() {
			continue // per-VM counters
		}
		b, err := os.ReadFile(filepath.Join(kvmDir, e.Name()))
		if err != nil {
			return nil, fmt.Errorf("read one of KVM's counters: %w", err)
		}
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64); err == nil {
			counters[e.Name()] = n
		}
	}
	return counters, nil
}

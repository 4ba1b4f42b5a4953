package testbed

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Memory is the resident memory of a process in bytes, by mapping: the name of a file or memfd ("/memfd:name"),
// "[heap]" and the like, or "" for the rest. Shared pages count in full, as if the process were alone on its host.
type Memory map[string]uint64

// Memory reads the resident memory of the process.
func (p Process) Memory() (Memory, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", p.PID))
	if err != nil {
		return nil, fmt.Errorf("read the memory of process %d: %w", p.PID, err)
	}
	return parseMemory(b)
}

// parseMemory reads a smaps file of /proc: a line for each mapping, as in maps, followed by lines of "Key: value kB".
func parseMemory(smaps []byte) (Memory, error) {
	m := make(Memory)
	name, known := "", false
	for lines := bufio.NewScanner(bytes.NewReader(smaps)); lines.Scan(); {
		f := strings.Fields(lines.Text())
		switch {
		case len(f) >= 5 && strings.Contains(f[0], "-"): // address, permissions, offset, device, inode, name
			name, known = strings.TrimSuffix(strings.Join(f[5:], " "), " (deleted)"), true
		case len(f) == 3 && f[0] == "Rss:":
			n, err := strconv.ParseUint(f[1], 10, 54)
			if err != nil || !known || f[2] != "kB" {
				return nil, fmt.Errorf("process memory: cannot parse %q after the mapping %q", lines.Text(), name)
			}
			m[name] += n << 10
		}
	}
	if !known {
		return nil, fmt.Errorf("a process's memory: no mapping in %d bytes", len(smaps))
	}
	return m, nil
}

package main

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestStartLeavesLittleBehind: this binary is also the process of each guest. What a package allocates before main
// stays, and each garbage collection scans it while the guest waits for a CPU.
func TestStartLeavesLittleBehind(t *testing.T) {
	const most = 2 << 20 // the race detector has pools forget what they hold, and more is made
	cmd := exec.Command(os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// init github.com/pollux-ha/pollux/server/web @12 ms, 8.1 ms clock, 2756320 bytes, 24680 allocs
	found := regexp.MustCompile(`(?m)^init (\S+) @.* clock, (\d+) bytes`).FindAllSubmatch(out, -1)
	ours := 0
	for _, m := range found {
		if !strings.HasPrefix(string(m[1]), "github.com/pollux-ha/pollux/") {
			continue
		}
		ours++
		if n, _ := strconv.Atoi(string(m[2])); n > most {
			t.Errorf("package %s allocates %d bytes before main, more than %d: make it when it is first needed (sync.OnceValue)", m[1], n, most)
		}
	}
	if ours == 0 {
		t.Errorf("the runtime reports nothing about this binary's packages: %s", out)
	}
}

package lab

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// A protected guest keeps more CPUs busy than one that is alone. The ratio of the two is meaningful only if a CPU's
// speed does not depend on the others. The host's clock counts instructions, so the load on this machine does not
// matter.
func TestACPUIsAsFastBesideOthers(t *testing.T) {
	needTools(t)
	if CPU("").quick() {
		t.Skip("needs lab with several CPUs: run make lab-test HOST=intel")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	err := LoneCounted(ctx, nil, t.Logf, func(m *emulator.Machine) error {
		alone := countBeside(ctx, t, m, "sleep 1000")
		for what, command := range map[string]string{"compute": ":", "copy memory": "dd if=/bin/busybox of=/dev/null bs=1M"} {
			beside := countBeside(ctx, t, m, command)
			t.Logf("%.2f s alone, %.2f s beside CPUs that %s", alone, beside, what)
			if beside < 0.85*alone || beside > 1.15*alone {
				t.Errorf("a CPU's speed changes when others %s", what)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// countBeside returns the seconds in which the first CPU counts to a fixed number, while the other three repeat a
// command.
func countBeside(ctx context.Context, t *testing.T, m *emulator.Machine, command string) float64 {
	t.Helper()
	script := fmt.Sprintf(`for mask in 2 4 8; do taskset $mask sh -c 'while :; do %s; done' >/dev/null 2>&1 & others="$others $!"; done
		taskset 1 time -f %%e awk 'BEGIN { for (i = 0; i < 100000; i++); }' 2>&1
		kill $others`, command)
	out, err := m.Exec(ctx, nil, "sh", "-c", script)
	if err != nil {
		t.Fatal(err)
	}
	seconds, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
	if err != nil || seconds < 0.1 {
		t.Fatalf("too short to be compared, or no time at all: %q", out)
	}
	return seconds
}

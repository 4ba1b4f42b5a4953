package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// TestBenchMirror measures a mirror's memory, a switchover and a restart, with the default timeouts and 64 TiB of sparse disks.
func TestBenchMirror(t *testing.T) {
	needBench(t)
	for size, used := range map[string]int64{"128M": 0, "11G": 8 << 30} {
		t.Run(size, func(t *testing.T) {
			if benchSession(t) {
				benchMirror(newMirrored(t, 0, append([]string{"--memory", size, "--cmdline", "ip=10.77.0.10/24"}, sparseDisks...)...), used)
			}
		})
	}
}

func benchMirror(m *mirrored, used int64) {
	t := m.t
	m.fillMemory("a", used)
	m.scatter(256)
	status, err := os.ReadFile(m.process(m.protected().Replica) + "/status")
	m.must(err)
	rss, err := strconv.Atoi(string(regexp.MustCompile(`VmRSS:\s*(\d+)`).FindSubmatch(status)[1]))
	m.must(err)
	t.Logf("RESULT memory: the guest uses %d MiB, the mirror's process %d MiB", m.guestMemory("a")>>20, rss>>10)

	m.awaitIdle()
	began := time.Now()
	wait := m.longestWait(func() { m.guest("switchover", "--wait", "10m") })
	t.Logf("RESULT switchover: %v, longest wait %v", time.Since(began), wait)
	m.await("a to free the memory", func() bool { return m.guestMemory("a") == 0 })

	var restarts []string
	m.guest("restart-delay", "default")
	for range 5 {
		g := m.protected()
		logged := func() int {
			text, _ := os.ReadFile(filepath.Join(m.Node(g.Replica).Config.GuestDir(largeGuest), "console.log"))
			return len(text)
		}
		m.scatter(256)
		m.serves()
		m.Ignore(g.Primary, true)
		before, cut := logged(), time.Now()
		m.must(m.Node(g.Primary).Cut(testbed.Silent)) // a host without power closes no connection
		m.await("the first boot message", func() bool { return logged() > before })
		took := time.Since(cut)
		if restarts = append(restarts, fmt.Sprint(took.Round(time.Millisecond))); took < raftstate.DefaultRestartDelay || took > raftstate.DefaultRestartDelay+time.Second {
			t.Errorf("the guest begins to boot after %v; the target is within 1 s after the restart delay", took)
		}
		m.must(m.Node(g.Primary).PowerOff())
		m.restartsOn(g.Replica)
		m.must(m.Node(g.Primary).Reconnect())
		m.bringBack(g.Primary)
	}
	t.Logf("RESULT from the power cut to the guest's first console output: %v", restarts)
}

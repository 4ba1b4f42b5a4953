package dataplane

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A process has about as much garbage when it uses little as when it uses much. What other tests of this process take would count too, so
// this one has a process of its own.
func TestGarbageIsBounded(t *testing.T) {
	const own = "POLLUX_GARBAGE"
	if os.Getenv(own) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestGarbageIsBounded$", "-test.v")
		cmd.Env = append(os.Environ(), own+"=1")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: TestGarbageIsBounded") {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	boundGarbage()
	for _, used := range []int{0, 100 << 20, 0} {
		kept := make([]byte, used)
		for deadline := time.Now().Add(time.Minute); ; {
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			headroom := int64(m.NextGC - m.HeapAlloc)
			if headroom > garbageBytes/2 && headroom < garbageBytes*3/2 {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("with %d bytes in use the collector begins after %d more", m.HeapAlloc, headroom)
			}
		}
		runtime.KeepAlive(kept)
	}
}

package member

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

// effort is what this process has done since it began.
type effort struct {
	cpuTime time.Duration
	written int64 // bytes, to disks
}

func effortNow(t *testing.T) effort {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Fatal(err)
	}
	e := effort{cpuTime: time.Duration(u.Utime.Nano() + u.Stime.Nano())}
	for line := range strings.Lines(string(b)) {
		if n, ok := strings.CutPrefix(line, "write_bytes: "); ok {
			if e.written, err = strconv.ParseInt(strings.TrimSpace(n), 10, 64); err != nil {
				t.Fatal(err)
			}
		}
	}
	return e
}

// An idle cluster uses almost no resources, whatever is defined. For a long measurement with many guests:
//
//	POLLUX_IDLE=10m POLLUX_IDLE_GUESTS=1000 go test -v -run TestIdleCluster -timeout 30m ./member
func TestIdleCluster(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU())) // as installed

	sampleTime, guests, most := 3*time.Second, 40, 0.25 // a short sample also includes startup work
	if text := os.Getenv("POLLUX_IDLE"); text != "" {
		var err error
		if sampleTime, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
		if guests, err = strconv.Atoi(os.Getenv("POLLUX_IDLE_GUESTS")); err != nil {
			t.Fatal(err)
		}
		most = 0.05
	}
	asInstalled := func(m *machine) {
		m.cfg.Timeouts = config.Timeouts{}
		*m.cfg = m.cfg.WithDefaults()
	}
	a := newMachine(t, "a")
	asInstalled(a)
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	all := []*machine{a, joinAs(t, a, "b", "host", asInstalled), joinAs(t, a, "w", "witness", asInstalled)}
	w := all[2]
	w.eventually("the witness leads three voters", func() bool {
		s, err := w.client.Status(t.Context())
		return err == nil && s.Leader == "w" && s.Quorum.Tolerates == 1 && alive(s) == 3
	})
	names := make(chan string)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for name := range names {
				for begun := time.Now(); ; { // on a busy machine leaders change, and the outcome is then unknown
					_, err := w.client.Create(t.Context(), console.CreateRequest{Name: name, Spec: spec()})
					if err == nil || isCode(err, console.CodeExists) {
						break
					}
					if !isCode(err, console.CodeUnknown) && !isCode(err, console.CodeNoQuorum) || time.Since(begun) > limit {
						t.Error(err)
						break
					}
				}
			}
		})
	}
	for i := range guests {
		names <- fmt.Sprint("g", i)
	}
	close(names)
	wg.Wait()
	w.eventually("the witness has recorded all guests", func() bool {
		log, err := os.ReadFile(w.cfg.EventLog())
		return err == nil && strings.Count(string(log), `"kind":"assignment"`) == guests
	})

	logs := func() (size int64) {
		for _, m := range all {
			info, err := os.Stat(m.cfg.EventLog())
			if err != nil {
				t.Fatal(err)
			}
			size += info.Size()
		}
		return size
	}
	// Let the members finish their initial exchanges and one-time checks.
	time.Sleep(min(sampleTime/3, 15*time.Second))
	before, logsBefore := effortNow(t), logs()
	time.Sleep(sampleTime)
	after := effortNow(t)
	cpuTime := float64(after.cpuTime-before.cpuTime) / float64(sampleTime)
	written, events := after.written-before.written, logs()-logsBefore
	t.Logf("three idle daemons, %d stopped guests, %v: %.2f %% of a core, %d bytes written, %d of them events", guests, sampleTime, 100*cpuTime, written, events)
	if events > 4<<10 { // the sum of what was repeated at the start, at most
		t.Errorf("the event logs have grown by %d bytes", events)
	}
	if cpuTime > most {
		t.Errorf("idle daemons take %.0f %% of a core", 100*cpuTime)
	}
}

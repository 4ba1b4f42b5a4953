package hostcheck

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// stance is how a process stands to others.
type stance struct {
	Nice  int
	Score string
}

// TestMain lets the test binary act as its own child.
func TestMain(m *testing.M) {
	switch len(os.Args) {
	case 3:
		switch os.Args[2] {
		case "stance":
			for ; ; time.Sleep(time.Millisecond) { // it is set shortly after its start
				nice, _ := unix.Getpriority(unix.PRIO_PROCESS, 0)
				b, _ := os.ReadFile("/proc/self/oom_score_adj")
				if s := (stance{20 - nice, strings.TrimSpace(string(b))}); s.Score != "0" {
					json.NewEncoder(os.Stdout).Encode(s)
					os.Exit(0)
				}
			}
		case "dies":
			panic("the guest has taken it along")
		case "waits":
			for { // if nothing can ever happen, the runtime ends the process
				time.Sleep(time.Hour)
			}
		}
	}
	os.Exit(m.Run())
}

func TestChildStandsBack(t *testing.T) {
	before, _ := unix.Getpriority(unix.PRIO_PROCESS, 0)
	var s stance
	if err := runChild(t.Context(), &s, "child", "stance"); err != nil {
		t.Fatal(err)
	}
	if s.Nice != maxNice || s.Score != "1000" {
		t.Errorf("%+v", s)
	}
	if after, _ := unix.Getpriority(unix.PRIO_PROCESS, 0); after != before {
		t.Errorf("the test's own niceness has changed, too: from %d to %d", 20-before, 20-after)
	}
}

func TestChildThatDiesIsAnError(t *testing.T) {
	if err := runChild(t.Context(), new(stance), "child", "dies"); err == nil || err.Error() != "panic: the guest has taken it along (exit status 2)" {
		t.Error(err)
	}
	ctx, end := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer end()
	if err := runChild(ctx, new(stance), "child", "waits"); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

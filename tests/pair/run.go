package pair

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// stuck is how long a schedule may take in true time. One that takes longer has a goroutine that waits for a mutex for ever:
// then time does not go on.
// In CI the schedules run at the lowest priority, and may get little CPU time for minutes.
const stuck = 20 * time.Minute

// stage is where schedules are run, one after the other.
type stage struct {
	fs       *shim.FS
	dir      string
	mistake  mistake
	lockstep bool
	quiet    bool         // see world
	setUp    func(*world) // may be nil
}

func newStage(t *testing.T) stage {
	debug.SetGCPercent(400) // all that a schedule makes is garbage when it is over
	fs, dir := shim.Mount(t)
	return stage{fs: fs, dir: dir}
}

// run lives through a schedule. aloud puts the product's own log into the story.
func (s stage) run(t *testing.T, seed uint64, incidents []incident, aloud bool) (w *world) {
	t.Helper()
	watch := time.AfterFunc(stuck, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("seed %d: stuck for %v\n%s", seed, stuck, w.traceTail(100)))
	})
	defer watch.Stop()
	synctest.Test(t, func(*testing.T) {
		w = newWorld(seed, s.fs, s.dir)
		w.quiet = s.quiet
		if w.mistake = s.mistake; s.lockstep {
			w.mode = []raftstate.OutputMode{raftstate.Lockstep, raftstate.AlwaysLockstep}[min(seed%5, 1)]
		}
		if s.setUp != nil {
			s.setUp(w)
		}
		if aloud {
			w.log = zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "m", NameKey: "n"}), story{w}, zap.DebugLevel))
		}
		w.run(incidents)
	})
	return w
}

// story takes a log.
type story struct{ w *world }

func (s story) Write(p []byte) (int, error) {
	s.w.trace("    %s", strings.TrimSpace(string(p)))
	return len(p), nil
}

func (s story) Sync() error { return nil }

// A seed gives the same incidents at the same times. Goroutines that run at the same time do so in any order, so a rule
// that is broken once in a schedule may need several tries to be broken again.
const tries = 4

// shrink leaves out incidents while the same rule breaks, and returns what is left with its story.
func (s stage) shrink(t *testing.T, w *world, all []incident) ([]int, *world) {
	left := make([]int, len(all))
	for i := range left {
		left[i] = i
	}
	for n := len(left); n > 0; n /= 2 {
		for at := 0; at < len(left); {
			fewer := slices.Delete(slices.Clone(left), at, min(at+n, len(left)))
			broken := false
			for range tries {
				if again := s.run(t, w.seed, pick(all, fewer), false); again.failed != nil && again.failed.rule == w.failed.rule {
					left, w, broken = fewer, again, true
					break
				}
			}
			if !broken {
				at += n
			}
		}
	}
	for range 2 * tries {
		if again := s.run(t, w.seed, pick(all, left), true); again.failed != nil && again.failed.rule == w.failed.rule {
			return left, again
		}
	}
	return left, w
}

func pick(all []incident, which []int) (some []incident) {
	for _, i := range which {
		some = append(some, all[i])
	}
	return some
}

// fail reports a broken rule with its story. It returns the rule, and the options that break it again.
func (s stage) fail(t *testing.T, w *world, all []incident, shorter bool) string {
	t.Helper()
	test := "TestSchedules"
	if s.lockstep {
		test = "TestLockstep"
	}
	broken := fmt.Sprintf("%s: %s. Again: go test ./tests/pair -run '^%s$' -pair.seed %d", w.failed.rule, w.failed.what, test, w.seed)
	if !shorter {
		t.Error(broken)
		return broken
	}
	left, w := s.shrink(t, w, all)
	only := "none"
	if len(left) > 0 {
		only = strings.Trim(strings.ReplaceAll(fmt.Sprint(left), " ", ","), "[]")
	}
	name := fmt.Sprintf("%s/pair-%d.txt", os.TempDir(), w.seed)
	where := "The whole story is in " + name
	if err := os.WriteFile(name, []byte(w.traceTail(1<<30)), 0o600); err != nil {
		where = err.Error()
	}
	broken += " -pair.only " + only
	t.Errorf("%s\n%s\n%s", broken, w.traceTail(60), where)
	return broken
}

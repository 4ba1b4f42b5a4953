package pair

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	schedules = flag.Int("pair.schedules", 30, "how many schedules")
	limit     = flag.Duration("pair.time", 0, "begin schedules for so long instead")
	from      = flag.Uint64("pair.from", 1, "the first seed; 0: it is drawn")
	jobs      = flag.Int("pair.jobs", 1, "schedules at a time")
	seed      = flag.Uint64("pair.seed", 0, "only this schedule, again and again until a rule breaks")
	only      = flag.String("pair.only", "", "only these of its incidents, by their numbers; none: only the guest")
	shorter   = flag.Bool("pair.shrink", true, "leave out incidents while the same rule breaks")
	mirrored  = flag.Uint64("pair.mirror", 3, "one schedule in so many has mode changes")
	trace     = flag.Bool("pair.trace", false, "print each schedule's trace")
)

// TestSchedules runs the drivers of both hosts through random schedules. Some seconds by default; make sim runs it for longer.
func TestSchedules(t *testing.T) { live(t, false) }

// TestLockstep is TestSchedules with a guest whose replica runs too, and draws lots of its own now and then.
func TestLockstep(t *testing.T) {
	r := live(t, true)
	if *seed == 0 && !t.Failed() && r.counts["failovers from a run"] == 0 {
		t.Error("no failover has resumed from a run")
	}
}

func live(t *testing.T, lockstep bool) *report {
	t.Helper()
	t.Setenv("TMPDIR", "/dev/shm")
	if *seed != 0 {
		*schedules = 2 * tries
	}
	if *from == 0 {
		*from = rand.Uint64() >> 20
	}
	r := &report{start: time.Now(), counts: map[string]int{}}
	t.Run("all", func(t *testing.T) {
		for range *jobs {
			s := newStage(t)
			s.lockstep = lockstep
			t.Run("job", func(t *testing.T) {
				if *jobs > 1 {
					t.Parallel()
				}
				r.work(t, s)
			})
		}
	})
	t.Log(r)
	return r
}

// TestMistakesAreFound shows that the checks see what they are there to see.
func TestMistakesAreFound(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	for _, m := range []struct {
		mistake
		rules []string
	}{
		{lostPage, []string{"memory", "twins"}},
		{earlyOutput, []string{"output commit", "voice", "mark"}},
		{emptySync, []string{"disk", "mark"}},
	} {
		s.mistake = m.mistake
		for seed := uint64(1); ; seed++ {
			w := s.run(t, seed, plan(seed), false)
			if w.failed != nil {
				t.Logf("schedule %d: %s: %s", seed, w.failed.rule, w.failed.what)
				if !slices.Contains(m.rules, w.failed.rule) {
					t.Errorf("mistake %d is found by the rule of %s", m.mistake, w.failed.rule)
				}
				break
			}
			if seed == 300 {
				t.Errorf("mistake %d is not found in %d schedules", m.mistake, seed)
				break
			}
		}
	}
}

// report counts what was lived through.
type report struct {
	start time.Time

	mu     sync.Mutex
	begun  int
	done   int
	counts map[string]int
	broken []string
}

// next is the next schedule's seed; false: there is none.
func (r *report) next() (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if *limit == 0 && r.begun >= *schedules || *limit != 0 && time.Since(r.start) > *limit {
		return 0, false
	}
	r.begun++
	if *seed != 0 {
		return *seed, true
	}
	return *from + uint64(r.begun) - 1, true
}

func (r *report) work(t *testing.T, s stage) {
	for !t.Failed() {
		seed, more := r.next()
		if !more {
			return
		}
		incidents := plan(seed)
		if s.lockstep {
			incidents = withLockstepIncidents(seed, incidents)
		}
		if seed%*mirrored == 0 {
			incidents = withModeChanges(seed, incidents)
		}
		switch *only {
		case "":
		case "none":
			incidents = nil
		default:
			var which []int
			for n := range strings.SplitSeq(*only, ",") {
				i, err := strconv.Atoi(n)
				if err != nil || i < 0 || i >= len(incidents) {
					t.Fatalf("-pair.only %s: schedule %d has incidents 0 to %d", *only, seed, len(incidents)-1)
				}
				which = append(which, i)
			}
			incidents = pick(incidents, which)
		}
		w := s.run(t, seed, incidents, *trace)
		if *trace {
			fmt.Print(w.traceTail(1 << 30))
		}
		if w.failed != nil {
			r.broke(s.fail(t, w, incidents, *shorter))
		}
		r.add(w)
	}
}

func (r *report) broke(rule string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = append(r.broken, rule)
}

func (r *report) add(w *world) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done++
	for what, n := range w.counts {
		r.counts[what] += n
	}
}

func (r *report) String() string {
	took := time.Since(r.start)
	s := fmt.Sprintf("%d schedules in %v, %.0f a minute", r.done, took.Round(time.Second/10), float64(r.done)/took.Minutes())
	for _, what := range slices.Sorted(maps.Keys(r.counts)) {
		s += fmt.Sprintf("\n%8d %s", r.counts[what], what)
	}
	// Once more at the end: of a long output, that is often all that is kept.
	for _, rule := range r.broken {
		s += "\nBROKEN: " + rule
	}
	return s
}

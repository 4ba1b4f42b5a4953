package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// repository is a scratch Git repository with the directories a and b. Its jobs have $STATE for their files.
type repository struct{ *testing.T }

func newRepository(t *testing.T, jobs ...string) repository {
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("STATE", t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("LIST", strings.Join(jobs, "\n"))
	r := repository{t}
	r.commit(`git init -q; mkdir a b tests; touch a/f b/f; printf %s "$LIST" >` + listFile)
	return r
}

// serialJob runs alone, so the order of jobs is fixed.
func serialJob(name string, tier tier, dirs, command string) string {
	return fmt.Sprintf("[%s]\n%s = %s\ndirs = %s\ntime = 1m\nload = 100\n", name, tier, command, dirs)
}

func (r repository) shell(script string) string {
	r.Helper()
	out, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		r.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (r repository) commit(script string) {
	r.Helper()
	r.shell(script + "; git add -A; git -c user.name=test -c user.email=test@example.org commit -qm change")
}

// expect runs the command, and checks its success, the jobs that it starts and parts of its output.
func (r repository) expect(args string, success bool, jobs string, texts ...string) {
	r.Helper()
	var out strings.Builder
	err := run(os.DirFS("."), strings.Fields(args), &out)
	fmt.Fprintln(&out, err)
	var started []string
	for _, m := range regexp.MustCompile(`POLLUX_JOB=(\S+)`).FindAllStringSubmatch(out.String(), -1) {
		started = append(started, m[1])
	}
	if (err == nil) != success || strings.Join(started, " ") != jobs {
		r.Fatalf("%s started %q, want %q and success %t:\n%s", args, started, jobs, success, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			r.Fatalf("%s does not print %q:\n%s", args, text, &out)
		}
	}
}

func (r repository) runner() *runner {
	r.Helper()
	l, err := readList(os.DirFS("."))
	if err != nil {
		r.Fatal(err)
	}
	runner, err := newRunner(l, []string{"ci"}, io.Discard)
	if err != nil {
		r.Fatal(err)
	}
	runner.grace = time.Millisecond
	return runner
}

func TestCheckRunsWhatCIDefers(t *testing.T) {
	r := newRepository(t, serialJob("long", queue, "a", "true")+"time = 1h", serialJob("short", queue, "a", "true"),
		serialJob("always", core, ".", `printf 'seed %07x\n' $((SEED - 1))`), serialJob("lab", release, "a", "false"))
	r.expect("ci -minutes 0", true, "always", "deferred: long", "deferred: short", "seed "+r.shell("git rev-parse HEAD")[:7])
	r.expect("ci -minutes 30 -seed 2", true, "always short", "deferred: long", "seed 0000001", "SEED=2")
	if status := r.shell("git status --porcelain"); status != "" {
		t.Errorf("CI modified the working tree: %s", status)
	}
	r.expect("check", true, "long")
	r.commit("touch a/README.md")
	r.expect("check", true, "")
}

func TestChangedJobsComeFirstAndThenTheOldest(t *testing.T) {
	r := newRepository(t, serialJob("recent", queue, "a", "true"), serialJob("old", queue, "a", "true"),
		serialJob("rebased", queue, "a", "true"), serialJob("affected", queue, "b", "true"))
	r.commit(`c=$(git rev-parse --short=12 HEAD); git mv b/f ab; touch b/README.md
		printf '%s %s 1s %s-01-01T00:00:00Z\r\n' recent $c 2002 old $c 2001 rebased 0123456789ab 2003 affected $c 2004 >` + passesFile)
	r.expect("ci", true, "affected rebased old recent")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	r.expect("check -changed", true, "affected rebased")
}

func TestReleaseCheckResumes(t *testing.T) {
	r := newRepository(t, serialJob("one", release, "a", "true"), serialJob("two", queue, "b", "! test -e $STATE/broken")+"time = 1h")
	r.expect("release -minutes 30", false, "one", "1 of 2 jobs have no pass")
	r.commit("true")
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // another machine
	r.expect("release -jobs one", false, "")
	r.expect("release", true, "two")
	r.expect("release", true, "")

	r.shell("touch a/new")
	r.expect("release", false, "one", "not recorded")
	r.commit("true")
	r.expect("release", true, "one")

	r.shell("touch $STATE/broken")
	r.expect("ci", false, "two")
	r.expect("release -minutes 0", false, "", "deferred: two")

	r.shell("echo '<<<<<<< HEAD' >>" + passesFile)
	r.expect("release", false, "", "passes.txt:4: correct or remove")
	r.shell("grep '^one ' " + passesFile)
}

func TestTimeoutIsRetriedOnceAndAlone(t *testing.T) {
	const timeOut = "echo 'panic: test timed out'; exit 1"
	r := newRepository(t,
		serialJob("flaky", core, ".", "if mkdir $STATE/tried; then "+timeOut+"; fi; test -e $STATE/finished")+"load = 50",
		serialJob("beside", core, ".", "until test -e $STATE/tried; do sleep 0.01; done; touch $STATE/finished")+"load = 50",
		serialJob("stuck", queue, "a", timeOut), serialJob("racy", queue, "a", "echo WARNING: DATA RACE; "+timeOut))
	r.expect("ci -minutes 0", true, "flaky beside flaky", "load 100: POLLUX_JOB=flaky", "retried after a timeout: flaky")
	r.expect("ci", false, "flaky beside stuck stuck", "stuck: TIMED OUT")
	r.expect("check", false, "stuck stuck racy", "racy: FAILED")
}

func TestListedTestsMustPassInTheirJob(t *testing.T) {
	const skip = "echo skip a TestA >$POLLUX_TEST_RESULTS"
	r := newRepository(t, serialJob("excused", queue, "a", skip+"; echo pass a TestB >>$POLLUX_TEST_RESULTS")+"a TestA: needs hardware",
		serialJob("idle", queue, "a", skip)+"a TestA", serialJob("strict", release, "a", skip)+"a TestA",
		serialJob("forgets", queue, "a", skip)+"a TestB")
	r.commit(`echo 'package a; func TestA(); func TestB(); func TestC()' >a/a_test.go`)
	r.expect("release", false, "excused idle strict forgets", "excused: passed", "deferred: idle", "strict: FAILED", "forgets: FAILED")
	r.expect("ci -minutes 0", false, "", "reason:\na TestC\n")
}

func TestBudgetAndLimitEndAHungJob(t *testing.T) {
	r := newRepository(t, serialJob("hangs", queue, "a", "sleep 3600")+"time = 1ms").runner()
	r.budget = 200 * time.Millisecond
	if err := r.run(t.Context()); err != nil || len(r.history.passes) > 0 {
		t.Errorf("at the end of the budget: %v, with the passes %v", err, r.history.passes)
	}
	r.budget, r.limit = time.Hour, func(*task) time.Duration { return time.Millisecond }
	if err := r.run(t.Context()); fmt.Sprint(err) != "hangs: TIMED OUT" {
		t.Errorf("at the job's limit: %v", err)
	}
}

func TestStoppedJobKeepsItsFailuresAndLeavesNoProcess(t *testing.T) {
	for output, want := range map[string]verdict{"ok": deferred, "--- FAIL: TestA": failed} {
		repo := newRepository(t, serialJob("hangs", queue, "a", "echo "+output+"; trap '' INT; sleep 3600 >$STATE/fifo & wait"))
		repo.shell("mkfifo $STATE/fifo")
		ctx, stop := context.WithCancelCause(t.Context())
		exited := make(chan error)
		go func() {
			fifo, err := os.Open(filepath.Join(os.Getenv("STATE"), "fifo")) // returns when the child runs
			stop(errBudget)
			_, errRead := io.ReadAll(fifo) // returns when it has exited
			exited <- errors.Join(err, errRead, fifo.Close())
		}()
		r := repo.runner()
		got, _ := r.attempt(ctx, r.plan()[0])
		if err := <-exited; err != nil || got != want {
			t.Errorf("after %q: %s (%v), want %s", output, got, err, want)
		}
	}
}

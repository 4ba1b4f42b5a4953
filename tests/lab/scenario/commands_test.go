package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// Exit codes of pollux.
const (
	exitNoMajority = 4
	exitBrokenOff  = 13
)

// copyTimeout bounds an operation that passes over the guest's disk, once or several times.
const copyTimeout = 3 * waitTimeout

// exitCode is that of a command on the witness or on a host; -1: it has none.
func exitCode(err error) int {
	var here *exec.ExitError
	var there *emulator.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &here):
		return here.ExitCode()
	case errors.As(err, &there):
		return there.Code
	}
	return -1
}

// tooBusy reports whether a command was rejected because a host did not answer in time, as happens with emulated hosts.
// Nothing has changed in that case.
func tooBusy(err error) bool {
	return exitCode(err) == exitNoMajority || err != nil && unanswered.MatchString(err.Error())
}

var unanswered = regexp.MustCompile(`check the resources of`)

// runCommand runs a command on the witness, and retries while the hosts are too busy to accept it.
func (s *stage) runCommand(ctx context.Context, args ...string) (string, error) {
	for {
		out, err := s.cluster.OnWitness(ctx, args...)
		if !tooBusy(err) || ctx.Err() != nil {
			return out, err
		}
		s.Logf("once more: %v", err)
	}
}

// pollux runs a command that must succeed.
func (s *stage) pollux(args ...string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), copyTimeout)
	defer cancel()
	out, err := s.runCommand(ctx, args...)
	s.must(fmt.Sprintf("# pollux %s\n%s", strings.Join(args, " "), strings.TrimSpace(out)), err)
	return out
}

// decode reads what a command has printed with -o json.
func decode[T any](s *stage, out string) (v T) {
	s.Helper()
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		s.Fatalf("%v in %q", err, out)
	}
	return v
}

// cutIn runs a command, and cuts a host's power once the guest's status shows the operation in progress. It returns the
// command's exit code.
func (s *stage) cutIn(dying *lab.Host, underWay func(*console.Guest) bool, args ...string) int {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), copyTimeout)
	defer cancel()
	running, ended := context.WithCancel(ctx)
	var out string
	var err error
	over := make(chan struct{})
	go func() {
		defer close(over)
		defer ended()
		out, err = s.runCommand(ctx, args...)
	}()
	g, missed := s.cluster.Wait(running, guestName, "is in the middle of it", underWay)
	if missed == nil {
		if err := dying.PowerCut(); err != nil {
			s.Error(err)
		}
		s.step("the plug of %s is pulled; the primary was %s, %s", dying.Name, g.Primary, progress(g))
	}
	<-over
	s.step("# pollux %s\n%s%v", strings.Join(args, " "), out, err)
	if missed != nil {
		s.Fatal("the middle was missed: the command has ended before the plug was pulled")
	}
	if exitCode(err) < 0 {
		s.Fatal("the command has not ended by itself")
	}
	return exitCode(err)
}

// progress describes the progress of the guest's operations.
func progress(g *console.Guest) string {
	for _, j := range g.DiskJobs {
		if !j.Done {
			return fmt.Sprintf("the %s on %s at %d %% of %q", j.Kind, j.Host, j.Percent(), j.Step)
		}
	}
	if g.Backups != nil && g.Backups.Running != nil {
		r := g.Backups.Running
		return fmt.Sprintf("the backup on %s at %d of %d MiB", r.Host, r.Bytes>>20, r.Of>>20)
	}
	if g.Drill != nil && g.Drill.Last != nil && !g.Drill.Last.Over() {
		return fmt.Sprintf("the drill on %s %s", g.Drill.Last.Host, g.Drill.Last.State)
	}
	return "the guest " + g.State
}

// cutInChange requests a hardware change, and cuts the primary's power once the cluster has committed it. Such a change
// completes very quickly. To hold it midway, the link between primary and replica carries nothing meanwhile, so the
// replica resumes from a checkpoint that is older than the change.
func (s *stage) cutInChange(args ...string) (dead, alive *lab.Host) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	for {
		s.protected()
		before := s.status()
		dead, alive = s.hosts()
		s.must("no checkpoint reaches "+alive.Name, dead.Cut(lab.Replication))
		ended := make(chan error, 1)
		go func() {
			_, err := s.cluster.OnWitness(ctx, args...)
			ended <- err
		}()
		decided := func(g *console.Guest) bool {
			return !reflect.DeepEqual(g.Spec, before.Spec) || !g.Assignment.Waiting.IsZero()
		}
		g := before
		for over := false; !over && !decided(g); time.Sleep(50 * time.Millisecond) {
			over = len(ended) > 0
			g = s.status()
		}
		var err error
		if decided(g) {
			err = dead.PowerCut()
		} else {
			err = cmp.Or(<-ended, errors.New("nothing has changed"))
		}
		if err = errors.Join(err, dead.Reconnect(lab.Replication)); tooBusy(err) && ctx.Err() == nil {
			s.Logf("once more: %v", err)
			continue
		}
		s.must(fmt.Sprintf("# pollux %s\nis decided, and the plug of the primary %s is pulled", strings.Join(args, " "), dead.Name), err)
		if g.Term != before.Term {
			s.Fatalf("the middle was missed: the guest was %s in term %d by then", g.State, g.Term)
		}
		s.must("the command ends", <-ended)
		s.runsOn(alive)
		return dead, alive
	}
}

// runsOn waits until a host has taken the guest over.
func (s *stage) runsOn(h *lab.Host) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	s.must("the guest runs on "+h.Name, s.cluster.WaitPrimary(ctx, guestName, h))
}

// back switches a host on that has lost power.
func (s *stage) back(h *lab.Host) {
	s.Helper()
	s.must(h.Name+" is on again", h.PowerOn(s.Context()))
}

// switchOver has the guest go on where its replica is.
func (s *stage) switchOver() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), copyTimeout)
	defer cancel()
	s.must("the guest is switched over", s.cluster.Switchover(ctx, guestName))
}

// timetable ties a host's clock to this machine's. One that counts instructions falls behind while the host works.
type timetable []struct{ asked, notYet time.Time }

// watchClock reads a host's clock again and again, until the function that it returns is called.
func (s *stage) watchClock(h *lab.Host) (end func() timetable) {
	ctx, cancel := context.WithCancel(s.Context())
	done := make(chan timetable, 1)
	go func() {
		var t timetable
		for ctx.Err() == nil {
			asked := time.Now()
			out, err := h.Exec(ctx, "date", "+%s")
			if seconds, bad := strconv.ParseInt(strings.TrimSpace(out), 10, 64); err == nil && bad == nil {
				t = append(t, struct{ asked, notYet time.Time }{asked, time.Unix(seconds+1, 0)})
			}
			select {
			case <-time.After(3 * time.Second):
			case <-ctx.Done():
			}
		}
		done <- t
	}()
	return func() timetable { cancel(); return <-done }
}

// before returns the last local time at which the host's clock is known not to have reached there, or zero if there is
// none.
func (t timetable) before(there time.Time) (here time.Time) {
	for _, r := range t {
		if !r.notYet.After(there) {
			here = r.asked
		}
	}
	return here
}

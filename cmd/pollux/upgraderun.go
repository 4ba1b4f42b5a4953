package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// rollingNote is the note of the maintenance that a rolling upgrade begins.
const rollingNote = "pollux upgrade run"

// rollingStage is how far a rolling upgrade has got with its current member.
type rollingStage string

const (
	stageNotBegun rollingStage = ""
	stageWork     rollingStage = "work"   // it is being drained, or worked on
	stageReturn   rollingStage = "return" // the work is done
)

// rollingState is the progress of a rolling upgrade, which is saved after each step.
type rollingState struct {
	Began   time.Time         `json:"began"`
	Members []string          `json:"members"` // in order
	RaftIDs map[string]string `json:"raft_ids"`
	Done    int               `json:"done"` // the number of finished members
	Stage   rollingStage      `json:"stage,omitempty"`
	Homes   map[string]string `json:"homes"` // where the guests with fixed hosts ran at first
}

// rollingUpgrade is one run of `pollux upgrade run`.
type rollingUpgrade struct {
	p     *app
	cmd   *cobra.Command
	input *bufio.Reader
	state rollingState

	hook, path      string
	limit, outage   time.Duration
	dryRun, restart bool
}

func (p *app) upgradeRunCommand() *cobra.Command {
	u := &rollingUpgrade{p: p}
	cmd := &cobra.Command{
		Use:   "run [MEMBER...]",
		Short: "Run a rolling patch of the members",
		Long: `For each member in turn, this waits until its guests are protected and their backups have finished, drains it, runs
--hook or waits for you to press Enter, and ends the maintenance once the member is back. Afterwards it renews outdated
guests, and returns guests to the hosts where they ran. Without arguments it takes all members, witnesses first.

The hook is a shell command, with the member's name in $POLLUX_MEMBER. It must not return before the work is done, a
reboot included. If it fails, the host stays in maintenance.

If the command is interrupted or fails, run it again as the same user on the same machine: it continues from the state
file, and repeats a hook that has not succeeded. Guests that can't be renewed or returned are listed, with exit code 5 or
9. --dry-run estimates how long each guest will have one copy.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			u.cmd, u.input = cmd, bufio.NewReader(cmd.InOrStdin())
			return u.run(cmd.Context(), args)
		},
	}
	f := cmd.Flags()
	dryRunFlag(f, &u.dryRun)
	f.StringVar(&u.hook, "hook", "", "shell `command` that patches or upgrades $POLLUX_MEMBER")
	f.StringVar(&u.path, "state", "", "`file` for the progress (default: ~/.local/state/pollux/upgrade.json)")
	f.BoolVar(&u.restart, "restart", false, "discard the progress of an unfinished run")
	f.DurationVar(&u.limit, "wait", 0, "timeout for each wait, except for the hook (0: none)")
	f.DurationVar(&u.outage, "outage", 10*time.Minute, "with --dry-run, how long you expect each host to be off")
	return p.withOutput(cmd)
}

func (u *rollingUpgrade) say(format string, a ...any) {
	fmt.Fprintln(u.cmd.ErrOrStderr(), textfmt.Text(fmt.Sprintf(format, a...)))
}

func (u *rollingUpgrade) run(ctx context.Context, names []string) error {
	if u.limit < 0 || u.outage < 0 || u.outage > maxOutage {
		return usagef("--wait and --outage can't be negative, and --outage is at most %v", maxOutage)
	}
	s, err := u.p.status(ctx)
	if err == nil {
		err = u.load(s, names)
	}
	if err != nil {
		return err
	}
	if u.dryRun {
		return u.forecast(ctx, s)
	}
	for u.state.Done < len(u.state.Members) {
		if err := u.service(ctx, u.state.Members[u.state.Done]); err != nil {
			return fmt.Errorf("%s: %w. Run the command again to continue", u.state.Members[u.state.Done], err)
		}
	}
	_, left := u.p.renewOutdated(u.cmd, mutationFlags{wait: u.limit})
	if code := exitCode(left); code != exitDone && code != exitRefused && code != exitUnprotected {
		return left
	}
	left = errors.Join(left, u.returnGuests(ctx))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err = u.p.write(u.cmd.OutOrStdout(), u.state.Members, func(w io.Writer) {
		fmt.Fprintln(w, "done:", textfmt.Text(strings.Join(u.state.Members, ", ")))
	})
	return errors.Join(left, err, os.Remove(u.path))
}

// load continues from the state file, or plans a new run.
func (u *rollingUpgrade) load(s *console.ClusterStatus, names []string) error {
	if u.path == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return usagef("specify --state: %v", err)
		}
		u.path = filepath.Join(home, ".local", "state", "pollux", "upgrade.json")
	}
	b, _, err := hostfile.ReadSmall(u.path)
	if errors.Is(err, fs.ErrNotExist) || u.restart {
		u.state, err = planRolling(s, names)
		return err
	}
	if err == nil {
		err = json.Unmarshal(b, &u.state)
	}
	if err == nil {
		err = u.state.check(s, names)
	}
	if err != nil {
		return console.Errorf(console.CodeRefused, "can't continue from %s: %v. --restart begins a new run", u.path, err)
	}
	u.say("continuing the run of %s: %d of %d members are done", u.state.Began.Local().Format(time.DateTime), u.state.Done, len(u.state.Members))
	return nil
}

func planRolling(s *console.ClusterStatus, names []string) (rollingState, error) {
	state := rollingState{Began: time.Now(), Members: names, RaftIDs: map[string]string{}, Homes: map[string]string{}}
	if len(names) == 0 {
		for _, m := range planUpgrade(s, "").Members {
			state.Members = append(state.Members, m.Name)
		}
	}
	for _, name := range state.Members {
		switch m := findMember(s, name); {
		case m == nil:
			return state, console.Errorf(console.CodeRefused, "%q is not a member: `pollux host list` shows them", name)
		case state.RaftIDs[name] != "":
			return state, usagef("%s is named twice", name)
		case m.Maintenance != nil && m.Maintenance.Note != rollingNote:
			return state, console.Errorf(console.CodeRefused, "%s is %s. End that first, or name only other members", name, describeMaintenance(m.Maintenance))
		default:
			state.RaftIDs[name] = m.RaftID
		}
	}
	for _, g := range s.Guests {
		if replicated(&g) && g.Pool == nil && (slices.Contains(state.Members, g.Primary) || slices.Contains(state.Members, g.Replica)) {
			state.Homes[g.Name] = g.Primary
		}
	}
	return state, nil
}

// check returns why a saved state is not that of this run, or nil.
func (t *rollingState) check(s *console.ClusterStatus, names []string) error {
	if len(names) > 0 && !slices.Equal(names, t.Members) {
		return fmt.Errorf("the unfinished run is for %s", strings.Join(t.Members, ", "))
	}
	if len(t.Members) == 0 || t.Done < 0 || t.Done > len(t.Members) {
		return errors.New("the file is damaged")
	}
	for _, name := range t.Members {
		if m := findMember(s, name); m == nil || m.RaftID != t.RaftIDs[name] {
			return fmt.Errorf("its %s is not a member of this cluster", name)
		}
	}
	return nil
}

func findMember(s *console.ClusterStatus, name string) *console.Member {
	if i := slices.IndexFunc(s.Members, func(m console.Member) bool { return m.Name == name }); i >= 0 {
		return &s.Members[i]
	}
	return nil
}

func (u *rollingUpgrade) save(done int, stage rollingStage) error {
	u.state.Done, u.state.Stage = done, stage
	b, err := json.Marshal(u.state)
	if err == nil {
		err = durable.MkdirAll(filepath.Dir(u.path), 0o700)
	}
	if err == nil {
		err = durable.WriteFile(u.path, b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the progress (--state chooses another file): %w", err)
	}
	return nil
}

// service takes the remaining steps for one member.
func (u *rollingUpgrade) service(ctx context.Context, name string) error {
	if u.state.Stage != stageReturn {
		if err := u.drain(ctx, name); err != nil {
			return err
		}
		if err := u.work(ctx, name); err != nil {
			return err
		}
		if err := u.save(u.state.Done, stageReturn); err != nil {
			return err
		}
	}
	s, err := u.await(ctx, func(s *console.ClusterStatus) string {
		if m := findMember(s, name); m == nil || m.State != "alive" || !s.Quorum.Healthy {
			return name + " is not back yet"
		}
		return ""
	})
	if err == nil && findMember(s, name).Maintenance != nil {
		_, err = u.p.client().Maintain(ctx, name, console.MaintenanceRequest{Operator: operator()})
	}
	if err == nil {
		_, err = u.await(ctx, func(s *console.ClusterStatus) string { return rollingObstacle(s, name, false) })
	}
	if err != nil {
		return err
	}
	u.say("%s is back, and its guests are protected", name)
	return u.save(u.state.Done+1, stageNotBegun)
}

// drain returns when a member may be switched off.
func (u *rollingUpgrade) drain(ctx context.Context, name string) error {
	s, err := u.await(ctx, func(s *console.ClusterStatus) string {
		if m := findMember(s, name); m != nil && u.state.Stage == stageWork && (m.Maintenance != nil || m.State != "alive") {
			return "" // an earlier run got this far, and the member may be off
		}
		return rollingObstacle(s, name, true)
	})
	if err == nil {
		err = u.save(u.state.Done, stageWork)
	}
	if err != nil || findMember(s, name).Role == "witness" {
		return err
	}
	u.say("%s: draining", name)
	m, err := u.p.client().Maintain(ctx, name, console.MaintenanceRequest{On: true, Note: rollingNote, Operator: operator(), WaitSeconds: -1})
	if err != nil {
		return err
	}
	warn(u.cmd, m.Warnings)
	_, err = u.await(ctx, func(s *console.ClusterStatus) string {
		for _, g := range s.Guests {
			moves := slices.ContainsFunc(m.Guests, func(f console.GuestFate) bool { return f.Guest == g.Name && f.ReplicaMoves })
			if g.Assignment.Runs() && (g.Primary == name || moves && (g.Replica == name || !replicated(&g))) {
				return fmt.Sprintf("guest %s has not left %s yet", g.Name, name)
			}
		}
		if m := findMember(s, name); m == nil || m.Maintenance == nil {
			return name + " is not in maintenance"
		}
		return ""
	})
	return err
}

// rollingObstacle returns why the cluster can't spare a member now, or "". With idle, work on its guests counts too.
func rollingObstacle(s *console.ClusterStatus, name string, idle bool) string {
	m := findMember(s, name)
	switch {
	case m == nil || m.State != "alive":
		return name + " is not responding"
	case !s.Quorum.Healthy || m.Voter && s.Quorum.Tolerates == 0:
		return fmt.Sprintf("%d of %d voters are reachable, and quorum requires %d", s.Quorum.Reachable, s.Quorum.Voters, s.Quorum.Needed)
	}
	for _, g := range s.Guests {
		switch a := &g.Assignment; {
		case !slices.Contains(a.Spec.Hosts, name):
		case readiness.IsAtRisk(a, g.State) && !readiness.IsAlone(a):
			return fmt.Sprintf("guest %s is %s", g.Name, g.State)
		case idle && workInProgress(&g) != "":
			return fmt.Sprintf("guest %s is busy with %s", g.Name, workInProgress(&g))
		}
	}
	return ""
}

// await polls the status until obstacle returns "". The daemon that is asked may itself be restarting.
func (u *rollingUpgrade) await(ctx context.Context, obstacle func(*console.ClusterStatus) string) (s *console.ClusterStatus, err error) {
	why, err := pollObstacle(ctx, u.limit, func() (_ string, err error) {
		switch s, err = u.p.status(ctx); {
		case err == nil:
			return obstacle(s), nil
		case exitCode(err) == exitForbidden:
			return "", err
		}
		return "the daemon is not responding", nil
	}, func(why string) { u.say("waiting: %s", why) })
	if why != "" {
		return nil, console.Errorf(console.CodeTimeout, "after %v, %s", u.limit, why)
	}
	return s, err
}

// work runs the hook, or waits for the administrator.
func (u *rollingUpgrade) work(ctx context.Context, name string) error {
	if u.hook != "" {
		u.say("%s: running the hook", name)
		hook := exec.CommandContext(ctx, "/bin/sh", "-c", u.hook)
		hook.Env, hook.Stdout, hook.Stderr = append(os.Environ(), "POLLUX_MEMBER="+name), u.cmd.ErrOrStderr(), u.cmd.ErrOrStderr()
		hook.WaitDelay = time.Second // for a background process that keeps its output open
		if err := hook.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("the hook failed: %w", err)
		}
		return nil
	}
	u.say("%s may be patched, rebooted or switched off now. Press Enter when the work is done.", name)
	answer := make(chan error, 1)
	go func() {
		_, err := u.input.ReadString('\n')
		answer <- err
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-answer:
		if err != nil {
			return console.Errorf(console.CodeNeedsConfirmation, "the work was not confirmed: press Enter at a terminal, or specify --hook")
		}
		return nil
	}
}

// returnGuests switches guests back to the hosts where they ran at first.
func (u *rollingUpgrade) returnGuests(ctx context.Context) (failed error) {
	c := u.p.client()
	for _, name := range slices.Sorted(maps.Keys(u.state.Homes)) {
		home := u.state.Homes[name]
		g, err := c.Guest(ctx, name)
		if exitCode(err) == exitNoSuchGuest || err == nil && g.Replica != home {
			continue // it is there, or has no copy there any more
		}
		if err == nil {
			_, err = awaitIdle(ctx, u.cmd.ErrOrStderr(), g, u.limit, c.Guest)
		}
		if err == nil {
			u.say("%s: switching over to %s", name, home)
			_, err = c.Switchover(ctx, name, console.SwitchoverRequest{Operator: operator(), WaitSeconds: u.limit.Seconds()})
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("guest %s was not returned to %s: %w", name, home, err))
		}
	}
	return failed
}

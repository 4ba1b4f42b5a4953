package member

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/versions"
)

// runs has a machine run the daemon of a version: member is versions.Version.Member.
func runs(m *machine, member, role string) {
	m.t.Helper()
	file := filepath.Join(filepath.Dir(m.cfg.StateDir), "config.json")
	b, err := json.Marshal(m.cfg)
	if err == nil {
		err = os.WriteFile(file, b, 0o600)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	m.run = func(ctx context.Context, _ *config.Config) error {
		c := exec.CommandContext(ctx, member, role, file)
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		var captured bytes.Buffer
		c.Stderr = &captured
		if err := c.Run(); err != nil && ctx.Err() == nil {
			return fmt.Errorf("%w: %s", err, &captured)
		}
		return nil
	}
}

// releasedTrio is a cluster of two hosts and a witness that the version before this one has made.
func releasedTrio(t *testing.T, member string) map[string]*machine {
	t.Helper()
	all := map[string]*machine{}
	for _, name := range []string{"a", "b", "w"} {
		m := newMachine(t, name)
		all[name] = m
		role := map[bool]string{true: "witness", false: "host"}[name == "w"]
		runs(m, member, role)
		file := filepath.Join(filepath.Dir(m.cfg.StateDir), "config.json")
		if name == "a" {
			versions.Run(t, nil, member, "init", file)
		} else {
			tok, err := all["a"].client.Token(t.Context(), console.TokenRequest{Name: name, Role: role})
			if err != nil {
				t.Fatal(err)
			}
			versions.Run(t, nil, member, "join", file, tok.Token)
		}
		m.start()
	}
	return all
}

func whole(all map[string]*machine) {
	for _, m := range all {
		m.eventually("three voters", func() bool {
			s, err := m.client.Status(m.t.Context())
			return err == nil && s.Quorum.Voters == 3 && s.Quorum.Healthy && s.Quorum.Tolerates == 1 && alive(s) == 3
		})
	}
}

// agree waits until all members report the same for all guests.
func agree(all map[string]*machine) {
	captured := func(m *machine) string {
		guests, err := m.client.Guests(m.t.Context())
		if err != nil {
			return err.Error()
		}
		var list []raftstate.Assignment
		for _, g := range guests {
			list = append(list, g.Assignment)
		}
		b, _ := json.Marshal(list)
		return string(b)
	}
	for _, m := range all {
		m.eventually("all members report the same", func() bool { return captured(m) == captured(all["a"]) })
	}
}

// One member after the other is upgraded while a guest runs and operations are issued through old and new members. What
// needs a level that some members lack is refused with their names. At the end all have reached the same state,
// whichever version reads their logs.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, versions.Before(t))
}

// A daemon refuses to run alongside members that are older than the previous release. Their state still opens once
// they are all stopped. A member that stays down keeps the cluster at its level.
func TestSkippingARelease(t *testing.T) {
	t.Parallel()
	for _, number := range []string{"0.2.0", "0.3.0", "0.4.0"} {
		t.Run(number, func(t *testing.T) {
			before, ctx := versions.Release(t, number), t.Context()
			all := releasedTrio(t, before.Member(t))
			whole(all)
			a, b, w := all["a"], all["b"], all["w"]
			if _, err := b.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
				t.Fatal(err)
			}
			protected := func(g *console.Guest) bool { return g.State == "protected" }
			a.sees("protected", protected)

			w.stop()
			w.run = program.RunWitness
			w.start()
			w.eventually("the rejection", func() bool {
				s, err := w.client.Status(ctx)
				return err == nil && strings.Contains(s.Apart, "a (version") && strings.Contains(s.Apart, "b (version") &&
					strings.Contains(s.Apart, "Upgrade all members to "+versions.Released.Number)
			})
			a.sees("still protected", protected)

			for _, m := range []*machine{w, b, a} {
				m.stop()
			}
			a.run, b.run = program.RunHost, program.RunHost
			a.start()
			w.start()
			a.eventually("only b at the old level", func() bool {
				s, err := a.client.Status(ctx)
				return err == nil && s.Quorum.Healthy && s.Level == before.Level && slices.Equal(s.Behind, []string{"b"})
			})
			a.catchesUp()
			refusedAtLevel(t, a, before.Level)

			b.start()
			whole(all)
			a.eventually("the new level", func() bool {
				s, err := a.client.Status(ctx)
				return err == nil && s.Level == consensus.Level
			})
			a.sees("protected again", protected)
			agree(all)
			if _, err := a.client.SetRestartDelay(ctx, "g", console.SetRestartDelayRequest{RestartDelayMS: 30000}); err != nil {
				t.Error(err)
			}
			noWayBack(t, b, before.Member(t))
		})
	}
}

func rollingUpgrade(t *testing.T, before *versions.Version) {
	now := versions.Now(t)
	for _, order := range [][]string{{"a", "b", "w"}, {"w", "b", "a"}} {
		t.Run(strings.Join(order, " then "), func(t *testing.T) {
			t.Parallel()
			all := releasedTrio(t, before.Member(t))
			whole(all)
			ctx := t.Context()
			if _, err := all["b"].client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
				t.Fatal(err)
			}
			all["a"].sees("protected", func(g *console.Guest) bool { return g.State == "protected" })
			for i, name := range order {
				m := all[name]
				m.stop()
				if m.run = program.RunHost; name == "w" {
					m.run = program.RunWitness
				}
				m.start()
				whole(all)
				upgraded(t, all, order, i, before.Level)
				agree(all)
			}
			for _, m := range all {
				if s, err := m.client.Status(ctx); err != nil || s.Level != consensus.Level || len(s.Behind) != 0 {
					t.Errorf("%s is upgraded: %+v, %v", m.cfg.Name, s, err)
				}
			}
			isProven(t, all["a"], all["b"], all["w"])
			if before.Level < now.Level {
				noWayBack(t, all["b"], before.Member(t))
			} else {
				downgrade(t, all, all["b"], before.Member(t))
			}
			var logs []versions.Log
			for name, m := range all {
				m.stop()
				logs = append(logs, versions.Log{Member: name, Role: map[bool]string{true: "witness", false: "host"}[name == "w"], Dir: m.cfg.RaftDir()})
			}
			versions.SameStates(t, before, now, logs)
		})
	}
}

// upgraded issues operations after the i-th member in order was upgraded from a release of the given level.
func upgraded(t *testing.T, all map[string]*machine, order []string, i, level int) {
	t.Helper()
	ctx, m := t.Context(), all[order[i]]
	for j, name := range []string{order[0], order[2]} { // a new one, and one that is old until the end
		c := all[name].client
		ms := uint32(1000 * (2*i + j + 1))
		if g, err := c.SetSlow(ctx, "g", console.SetSlowRequest{DropReplicaMS: ms}); err != nil || g.Spec.DropReplicaMS != ms {
			t.Fatalf("through %s: %+v, %v", name, g, err)
		}
		other := fmt.Sprintf("g-%d-%s", i, name)
		twoDisks := spec()
		twoDisks.Disks = slices.Repeat(twoDisks.Disks, 2)
		if _, err := c.Create(ctx, console.CreateRequest{Name: other, Spec: twoDisks}); err != nil {
			t.Fatalf("through %s: %v", name, err)
		}
		if _, err := c.AddUser(ctx, console.AddUserRequest{Name: other, Role: "viewer"}); err != nil {
			t.Fatalf("through %s: %v", name, err)
		}
	}
	if _, err := all[order[2]].client.Delete(ctx, fmt.Sprintf("g-%d-%s", i, order[0]), console.DeleteRequest{Confirm: fmt.Sprintf("g-%d-%s", i, order[0])}); err != nil {
		t.Fatal(err)
	}
	g := m.sees("protected", func(g *console.Guest) bool { return g.State == "protected" && len(g.Processes) == 2 })
	if _, err := m.client.Switchover(ctx, "g", console.SwitchoverRequest{}); err != nil {
		t.Fatal(err)
	}
	g = m.sees("switched over", func(o *console.Guest) bool {
		return o.State == "protected" && o.Primary == g.Replica && len(o.Processes) == 2
	})
	kill := console.FaultRequest{Fault: "process", Copy: "replica", Confirm: "g", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}}
	if g.Replica == order[i] {
		// The copy on the upgraded host is still held by the process that the earlier daemon had started. It is replaced as the manual has it.
		old := process(g, g.Replica).PID
		if _, err := m.client.Fault(ctx, "g", kill); err != nil {
			t.Fatal(err)
		}
		m.sees("a new replica", func(o *console.Guest) bool {
			return protectedBy(g.Primary, g.Replica)(o) && process(o, o.Replica).PID != old
		})
	}

	old := order[i+1:]
	_, err := m.client.SetHardware(ctx, fmt.Sprintf("g-%d-%s", i, order[2]), console.SetHardwareRequest{Hardware: raftstate.Hardware{CPUs: 2}})
	err = errors.Join(err,
		second(m.client.SetPoweroff(ctx, "g", console.SetPoweroffRequest{OnPoweroff: raftstate.PoweroffRestart})),
		second(m.client.SetRestartDelay(ctx, "g", console.SetRestartDelayRequest{RestartDelayMS: 30000})))
	if err != nil {
		t.Fatalf("operations of levels 3 to 5: %v", err)
	}
	err = removeDisks(t, m, fmt.Sprintf("g-%d-%s", i, order[2]), level >= 6 || len(old) == 0)
	nic := spec()
	nic.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}
	_, refused := m.client.Create(ctx, console.CreateRequest{Name: "untagged", Spec: nic, DryRun: true})
	if strings.Contains(fmt.Sprint(refused), "cannot be limited to untagged frames") != (level < 6 && len(old) > 0) {
		t.Errorf("an untagged NIC at level %d: %v", level, refused)
	}
	if len(old) == 0 || level == consensus.Level {
		if err != nil {
			t.Errorf("all members are of level %d: %v", consensus.Level, err)
		}
		if s, err := m.client.Status(ctx); err != nil || s.Level != consensus.Level || len(s.Behind) != 0 {
			t.Errorf("no member holds the level down: %+v, %v", s, err)
		}
		return
	}
	if !isCode(err, console.CodeRefused) {
		t.Fatalf("an operation that %v can't understand: %v", old, err)
	}
	for _, name := range order {
		if strings.Contains(err.Error(), name+" (version") != slices.Contains(old, name) {
			t.Errorf("%v are to be upgraded: %v", old, err)
		}
	}
	if s, err := m.client.Status(ctx); err != nil || s.Level != level || len(s.Behind) != len(old) {
		t.Errorf("%v are to be upgraded: level %d, behind %v, %v", old, s.Level, s.Behind, err)
	}
}

// removeDisks replaces the second of a guest's two disks, which works at any level, and returns the outcome of removing its first one.
func removeDisks(t *testing.T, m *machine, guest string, hasIDs bool) error {
	t.Helper()
	change := func(h raftstate.Hardware) (*console.Guest, error) {
		return m.client.SetHardware(t.Context(), guest, console.SetHardwareRequest{Hardware: h})
	}
	g, err := change(raftstate.Hardware{RemoveDisks: []int{1}, AddDisks: spec().Disks})
	if err != nil || (g.Spec.DiskID(1) == 2) != hasIDs {
		t.Fatalf("replace the last disk: %+v, %v", g, err)
	}
	return second(change(raftstate.Hardware{RemoveDisks: []int{0}}))
}

// refusedAtLevel checks that operations which need more than the given level, at most 4, are refused.
func refusedAtLevel(t *testing.T, m *machine, level int) {
	t.Helper()
	ctx := t.Context()
	delayed := spec()
	delayed.RestartDelayMS = 30000
	requireError(t, "a guest with a restart delay", second(m.client.Create(ctx, console.CreateRequest{Name: "new", Spec: delayed})), console.CodeRefused, "upgrade")
	if level == 4 {
		return
	}
	if level == 2 {
		plan := console.SetBackupPlanRequest{BackupPlan: console.BackupPlan{Directory: "/var/tmp", When: "daily 02:00"}}
		requireError(t, "a backup plan", second(m.client.SetBackupPlan(ctx, "g", plan)), console.CodeRefused, "not all members support this yet: upgrade")
		requireError(t, "a clone", second(m.client.Clone(ctx, "g", console.RestoreRequest{As: "twin"})), console.CodeRefused, "not all members support this yet: upgrade")
	}
	restarts := spec()
	restarts.OnPoweroff = raftstate.PoweroffRestart
	requireError(t, "a dry run of the setting", second(m.client.SetPoweroff(ctx, "g", console.SetPoweroffRequest{OnPoweroff: raftstate.PoweroffRestart, DryRun: true})), console.CodeRefused, "upgrade")
	mirrors := mirrorSpec()
	requireError(t, "mirror mode", second(m.client.SetMode(ctx, "g", console.SetModeRequest{Mode: raftstate.Mirror})), console.CodeRefused, "upgrade")
	requireError(t, "the fallback to it", second(m.client.SetSlow(ctx, "g", console.SetSlowRequest{MirrorAfterMS: 1000})), console.CodeRefused, "upgrade")
	requireError(t, "a guest in it", second(m.client.Create(ctx, console.CreateRequest{Name: "new", Spec: mirrors})), console.CodeRefused, "upgrade")
	yearly := console.BackupPlan{Directory: "/var/tmp", When: "daily 02:00", Calendar: backupplan.Calendar{KeepYearly: 1}}
	requireError(t, "calendar retention", second(m.client.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{BackupPlan: yearly, DryRun: true})), console.CodeRefused, "upgrade")
	requireError(t, "a dry run of a guest with it", second(m.client.Create(ctx, console.CreateRequest{Name: "new", Spec: restarts, DryRun: true})), console.CodeRefused, "upgrade")
}

// downgrade downgrades a host to a release of the same level. It must read what this version has stored, and accept
// operations.
func downgrade(t *testing.T, all map[string]*machine, m *machine, before string) {
	t.Helper()
	m.stop()
	runs(m, before, "host")
	m.start()
	whole(all)
	if _, err := m.client.Create(t.Context(), console.CreateRequest{Name: "downgraded", Spec: spec()}); err != nil {
		t.Fatal(err)
	}
	agree(all)
	m.sees("protected", func(g *console.Guest) bool { return g.State == "protected" })
}

// noWayBack has a member run the version before once more. It does not start: it would refuse what the others have applied.
func noWayBack(t *testing.T, m *machine, before string) {
	t.Helper()
	m.eventually("one snapshot", func() bool {
		list, err := filepath.Glob(filepath.Join(m.cfg.RaftDir(), "snapshots", "*[0-9]"))
		return err == nil && len(list) == 1
	})
	m.stop()
	run := m.run
	runs(m, before, "host")
	if err := m.run(t.Context(), m.cfg); err == nil || !strings.Contains(err.Error(), "failed to load any existing snapshots") {
		t.Errorf("the version before: %v", err)
	}
	m.run = run
	m.start()
	m.catchesUp()
}

// Both versions make the same of whatever a log may have while one member is of the version before: also of what that one refuses.
func TestBothVersionsComeToTheSameState(t *testing.T) {
	t.Parallel()
	now := versions.Now(t)
	for _, number := range []string{versions.Released.Number, "0.4.0", "0.3.0", "0.2.0"} {
		t.Run(number, func(t *testing.T) {
			before := versions.Release(t, number)
			const seeds, entries = 20, 2000
			for seed := range uint64(seeds) {
				log := randomLog(rand.New(rand.NewPCG(seed, 0)), entries, before.Level)
				if is, was := now.State(t, log), before.State(t, log); !bytes.Equal(is, was) {
					t.Fatalf("seed %d: this version makes of the log\n%s\nthe one before made\n%s", seed, is, was)
				}
			}
		})
	}
}

func randomLog(r *rand.Rand, n, clusterLevel int) []versions.Entry {
	released, now := fmt.Sprint("released level ", clusterLevel), fmt.Sprint("now level ", consensus.Level)
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	var log []versions.Entry
	add := func(e any) {
		b, _ := json.Marshal(e)
		log = append(log, versions.Entry{Index: uint64(len(log) + 1), Data: b})
	}
	member := func(name, role, version string) map[string]any {
		return map[string]any{"enter": map[string]string{
			"name": name, "role": role, "raft_id": role + ":" + name + ":" + pick("1", "2"), "serial": pick("s1", "s2", "s3") + name,
			"cluster_address": "10.0.0.1:1", "gossip_address": "10.0.0.1:2", "version": version, "replaces": pick("", "s1"+name, "s2"+name),
		}}
	}
	add(member("w", "witness", released)) // it stays so: w never leaves
	state := raftstate.NewState()
	for len(log) < n {
		switch r.IntN(30) {
		case 0:
			add(member(pick("a", "b", "c"), "host", pick(released, now)))
			continue
		case 1:
			add(map[string]any{"leave": map[string]string{"name": pick("a", "b", "c", "d")}})
			continue
		case 2:
			add(map[string]any{"issue": map[string]string{"name": pick("a", "b", "w"), "serial": fmt.Sprint("i", r.IntN(50))}})
			continue
		case 3:
			user := map[string]any{"name": pick("jane", "joe", "Ж"), "role": pick("viewer", "operator", "king"), "hash": strings.Repeat(pick("ab", "cd", "e"), 32), "created_unix": 1}
			add(map[string]any{"access": map[string]any{pick("add", "remove"): user}})
			continue
		}
		guest := pick("g", "h")
		a, _ := state.Guest(guest)
		processID := func() raftstate.ProcessID {
			return raftstate.ProcessID{Host: pick("a", "a", "a", "b", "b", "b", "c"), Incarnation: raftstate.Incarnation(1 + r.IntN(4))}
		}
		c := raftstate.Command{
			Kind: raftstate.Kind(pick("set-desired", "set-cpu", "set-slow", "set-panic", "set-hosts", "set-hardware", "start", "start", "stop", "protect", "protect", "protect", "protect", "protect", "promote", "promote", "go-solo",
				"surrender", "switchover", "switchover", "cancel", "cancel", "mark", "disclaim", "confirm", "keep-out", "readmit", "readmit", "noop", "fly")),
			Guest: guest, ID: fmt.Sprint(r.IntN(n)), Term: a.Term, By: a.Primary, Other: processID(), Epoch: raftstate.Epoch(r.IntN(9)), MarkerTerm: raftstate.Term(r.IntN(int(a.Term) + 1)),
			Desired: raftstate.Desired(pick("running", "stopped", "")), DropReplicaMS: uint32(500 * r.IntN(4)), NoMarker: r.IntN(2) == 0, CPU: &raftstate.CPUSpec{Policy: "pair", Model: pick("one", "two")},
			Out: raftstate.QuarantineKind(pick("fencing", "flapping", "failing", "flying")), Reason: strings.Repeat(pick("x", "ж"), r.IntN(600)), Operator: pick("", "jane"),
		}
		if a.Guest == "" || r.IntN(50) == 0 {
			c.Kind = raftstate.Kind(pick("create", "delete"))
		}
		switch {
		case c.Kind == raftstate.QuarantineHost || c.Kind == raftstate.Readmit:
			c.Other.Host, c.By.Host = pick("c", "d"), pick("a", "b")
		case r.IntN(8) == 0:
			c.Term = raftstate.Term(r.IntN(20))
		case r.IntN(4) == 0 || c.Kind == raftstate.Start:
			c.By = processID()
		case c.Kind == raftstate.Promote:
			c.By = a.Replica
		}
		if c.Kind == raftstate.Create {
			s := spec()
			c.Spec = &s
		}
		e := map[string]any{"command": c}
		switch c.Kind {
		case raftstate.Protect:
			if c.Mirrored = clusterLevel >= 4 && r.IntN(2) == 0; c.Mirrored {
				e = map[string]any{"level": 4, "command": c}
			}
		case raftstate.SetPanic:
			c.OnPanic = raftstate.PanicKeep
		case raftstate.SetHosts:
			c.Hosts = []string{"b", pick("a", "c")}
		case raftstate.SetHardware:
			switch c.Hardware.CPUs = 1 + r.IntN(4); r.IntN(3) {
			case 0:
				c.Hardware.AddDisks = spec().Disks
			case 1:
				c.Hardware.RemoveDisks = []int{r.IntN(3)}
			}
		}
		if level := c.Kind.Level(); level > 1 {
			e = map[string]any{"level": level, "command": c}
		}
		if c.Kind.Level() <= clusterLevel {
			state.Apply(c, uint64(len(log)+1))
		}
		add(e)
	}
	return log
}

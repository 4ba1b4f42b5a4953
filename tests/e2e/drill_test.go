package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// drillOptions are those of all drills of the ledger. Probes come from the address of its real client, whose hardware address it remembers.
var drillOptions = []string{"--address", "10.77.0.10/24", "--from", "10.77.0.100", "--room", "32M"}

// drilling is a cluster whose guest is drilled, while a client counts in it on one connection.
type drilling struct {
	*demo.Stage
	t       *testing.T
	guest   *console.Guest // as it was at first
	replica *demo.Node
	counted atomic.Int64
	// comparisons counts the drills that have compared answers.
	comparisons int
}

// A drill has the data of its point in time and changes nothing. Whatever ends in the middle of one, nothing is left of
// it, and the guest's client notices nothing.
func TestDrills(t *testing.T) {
	if !session(t) {
		return
	}
	d := &drilling{Stage: newStageWith(t, demo.Options{Silence: 2 * time.Second}), t: t}
	var err error
	if d.guest, err = d.AwaitProtected(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.replica = d.Node(d.guest.Replica)
	plugIn(t, d.Stage, d.guest) // a fork has devices that its replica was not started with
	d.configure()
	defer d.count()()

	d.brokenOff("the daemon of that host has stopped", func() error {
		fork := d.forks()[0]
		if devices, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", fork.PID)); err != nil || !strings.Contains(string(devices), "card0:") || strings.Contains(string(devices), "br0") {
			t.Errorf("the fork's network has\n%s%v", devices, err)
		}
		if rank, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", fork.PID)); err != nil || string(rank) != "1000\n" {
			t.Errorf("the fork is not the first to go when memory runs out: %q, %v", rank, err)
		}
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", fork.PID))
		for _, fd := range fds {
			if file, _ := os.Readlink(fd); strings.Contains(file, d.Lab.Dir) {
				t.Errorf("the fork has %s open", file)
			}
		}
		if err := d.replica.KillDaemon(t.Context()); err != nil {
			return err
		}
		d.await("the fork's end", func() bool { return len(d.forks()) == 0 })
		return d.replica.Start() // which reads the commands
	})
	d.ownPointInTime()
	d.planned()
	if testing.Short() {
		t.Run("comparison", func(t *testing.T) { t.Skip("one emulated CPU needs a minute for each of its six forks") })
	} else {
		d.compares()
	}
	if out, err := d.command("--probe", "command:power-off"); !exits(err, 12) || !strings.Contains(out, "the guest has stopped") {
		t.Errorf("a drill in which the guest powers off: %v\n%s", err, out)
	}
	d.brokenOff("stopped it", func() error {
		if out, err := d.command("--probe", "tcp:6379"); !exits(err, 9) || !strings.Contains(out, "one drill at a time") {
			t.Errorf("a second drill: %v\n%s", err, out)
		}
		_, err := d.Node("w").Command(t.Context(), "", "guest", "drill", d.guest.Name, "--stop")
		return err
	})
	if now, err := d.Refresh(t.Context()); err != nil || now.Term != d.guest.Term || now.Mode != d.guest.Mode {
		t.Errorf("drills have cost the guest its protection: %+v, %v", now, err)
	}

	d.brokenOff("replica", func() error {
		// This fork hangs, and notices nothing.
		if err := d.replica.Signal(d.forks()[0].NSPID, unix.SIGSTOP); err != nil {
			return err
		}
		_, err := d.replica.Client().Fault(t.Context(), d.guest.Name, console.FaultRequest{
			Fault: "process", Copy: "replica", Process: &ipc.ProcessFault{Kind: ipc.ProcessKilled}, Confirm: d.guest.Name,
		})
		return err
	})
	d.await("a new replica, as seen by the member that gets the request", func() bool {
		g, err := d.Node("w").Client().Guest(t.Context(), d.guest.Name)
		return err == nil && g.Term > d.guest.Term && g.State == d.guest.State
	})
	d.brokenOff("is failing over to this host", func() error {
		d.Ignore(d.guest.Primary, true)
		return d.Node(d.guest.Primary).PowerOff()
	})
	d.countsOn()
	d.holds("key", "later")
	d.holds("of-the-drill", "")
	if out, err := d.command("--probe", "tcp:6379"); !exits(err, 5) || !strings.Contains(out, "a drill needs its replica") {
		t.Errorf("a drill of a guest without a replica: %v\n%s", err, out)
	}
	d.await("an event for each drill", func() bool {
		out, _ := d.replica.Command(t.Context(), "", "events", "--member", d.replica.Config.Name, "--kind", "drill", "-o", "json")
		return strings.Count(out, `"broken-off"`) == 4 && strings.Count(out, `"failed"`) == 1 && strings.Count(out, `"answer_seconds"`) == 1+d.comparisons &&
			strings.Count(out, `"same_seconds"`) == d.comparisons
	})
	t.Run("exports", func(t *testing.T) { exports(t, d.Stage, d.guest.Primary) })
	d.countsOn()
}

// configure gives the replica's host the commands of the test.
func (d *drilling) configure() {
	cli, err := exec.LookPath("redis-cli")
	if err != nil {
		d.t.Fatal(err)
	}
	script := func(text string) []string {
		return []string{"/bin/sh", "-ec", `cd "$1"; r() { "$0" -h "$POLLUX_ADDRESS" "$@"; }; ` + text, cli, d.Lab.Dir}
	}
	table, err := toml.Marshal(map[string]any{"drills": map[string]any{"commands": map[string][]string{
		"moment":    script(`: > forked; test -e changed; r GET key > seen; r MSET key drill of-the-drill yes >> seen; r GET key >> seen`),
		"power-off": script(`r LEDGER.POWEROFF; exit 1`),
		"never":     script(`sleep 3600 & r PING; : > asked; wait`),
	}}})
	if err != nil {
		d.t.Fatal(err)
	}
	file, err := os.ReadFile(d.replica.ConfigFile)
	if err == nil {
		err = os.WriteFile(d.replica.ConfigFile, append(file, table...), 0o600)
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// count has the client count until stop is called. Each reply has to be the next number.
func (d *drilling) count() (stop func()) {
	conn := connect(d.t, d.Stage)
	ctx, cancel := context.WithCancel(d.t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for ctx.Err() == nil {
			if r, err := conn.Do("INCR", "count"); err != nil || r.Number != d.counted.Load()+1 {
				d.t.Errorf("after %d the client gets %+v, %v", d.counted.Load(), r, err)
				return
			}
			d.counted.Add(1)
			time.Sleep(pollInterval(5 * time.Millisecond))
		}
	})
	return func() {
		cancel()
		client.Wait()
	}
}

// pollInterval returns the pause between two queries. An emulated host has one CPU for everything, and a fork gets only
// the time that the others leave.
func pollInterval(pause time.Duration) time.Duration {
	if testing.Short() {
		return time.Second
	}
	return pause
}

func (d *drilling) countsOn() {
	before := d.counted.Load()
	d.await("replies to the client", func() bool { return d.counted.Load() > before+2 })
}

// ownPointInTime has the guest change a value while its fork runs, and the fork change it, too.
func (d *drilling) ownPointInTime() {
	set := func(value string) {
		if r, err := connect(d.t, d.Stage).Do("SET", "key", value); err != nil || r.Text != "OK" {
			d.t.Fatalf("%+v, %v", r, err)
		}
	}
	set("moment")
	var r console.DrillResult
	var pendingCommands sync.WaitGroup
	pendingCommands.Go(func() {
		out, err := d.command("--probe", "tcp:6379", "--probe", "command:moment", "-o", "json")
		if err != nil || json.Unmarshal([]byte(out), &r) != nil {
			d.t.Errorf("%v\n%s", err, out)
		}
	})
	d.await("the command", func() bool { return d.exists("forked") })
	set("later")
	d.countsOn()
	if err := os.WriteFile(filepath.Join(d.Lab.Dir, "changed"), nil, 0o600); err != nil {
		d.t.Fatal(err)
	}
	pendingCommands.Wait()
	d.t.Log(r.Description())
	if seen, err := os.ReadFile(filepath.Join(d.Lab.Dir, "seen")); err != nil || string(seen) != "moment\nOK\ndrill\n" {
		d.t.Errorf("the fork has answered %q, %v", seen, err)
	}
	if r.State != drill.Passed || r.Epoch == 0 || len(r.AnswerSeconds) != 2 || r.Host != d.replica.Name {
		d.t.Errorf("%+v", r)
	}
	d.holds("key", "later")
	d.holds("of-the-drill", "")
}

// planned gives the guest a plan like its last drill, and removes it again. All members report both.
func (d *drilling) planned() {
	for _, c := range []struct{ schedule, status string }{{"every 366d", "drills every 366d (UTC); the next one is due"}, {"off", "passed with epoch"}} {
		if _, err := d.replica.Command(d.t.Context(), "", "guest", "drill", d.guest.Name, "--schedule", c.schedule, "--zone", "UTC"); err != nil {
			d.t.Fatal(err)
		}
		d.await(c.status, func() bool {
			out, _ := d.Node("w").Command(d.t.Context(), "", "guest", "status", d.guest.Name)
			return strings.Contains(out, c.status) && strings.Contains(out, "is due") == (c.schedule != "off")
		})
	}
}

// brokenOff has something happen in the middle of a drill that would never pass, and expects it to end for that reason.
func (d *drilling) brokenOff(why string, happens func() error) {
	d.t.Helper()
	probe := "command:never"
	if !d.exists("changed") { // the daemon does not know the commands yet
		probe = "tcp:1"
	}
	os.Remove(filepath.Join(d.Lab.Dir, "asked"))
	var out string
	var err error
	var pendingCommands sync.WaitGroup
	pendingCommands.Go(func() { out, err = d.command("--probe", probe) })
	d.await("the drill's probes", func() bool {
		g, err := d.Node("w").Client().Guest(d.t.Context(), d.guest.Name)
		return d.exists("asked") || probe == "tcp:1" && err == nil && g.Drill.Running() != nil && g.Drill.Last.State == drill.Probing
	})
	if err := happens(); err != nil {
		d.t.Fatal(err)
	}
	if pendingCommands.Wait(); !exits(err, 13) || !strings.Contains(out, why) {
		d.t.Errorf("a drill that should end because %q: %v\n%s", why, err, out)
	}
	d.await("the end of the drill's processes", func() bool { return len(d.forks()) == 0 })
}

// command requests a drill at the witness.
func (d *drilling) command(options ...string) (string, error) {
	w := d.Node("w")
	out, err := w.Exec(d.t.Context(), "", testbed.Binary, slices.Concat([]string{"--socket", w.Config.Socket(), "guest", "drill", d.guest.Name}, drillOptions, options)...)
	if err != nil {
		out += err.Error() // which has its standard error
	}
	return out, err
}

// forks are the processes of drills on the replica's host: forks, and what commands have started.
func (d *drilling) forks() []testbed.Process {
	all, err := d.replica.Processes()
	if err != nil {
		d.t.Fatal(err)
	}
	slices.SortFunc(all, func(a, b testbed.Process) int { return a.NSPID - b.NSPID }) // the fork comes first
	return slices.DeleteFunc(all, func(p testbed.Process) bool {
		return !slices.Contains(p.Argv, ipc.ForkSubcommand) && !slices.Contains(p.Argv, "3600")
	})
}

func (d *drilling) holds(key, want string) {
	d.t.Helper()
	if r, err := connect(d.t, d.Stage).Do("GET", key); err != nil || r.Text != want {
		d.t.Errorf("the guest's %s is %q, %v", key, r.Text, err)
	}
}

func (d *drilling) exists(file string) bool {
	_, err := os.Stat(filepath.Join(d.Lab.Dir, file))
	return err == nil
}

func (d *drilling) await(what string, is func() bool) {
	d.t.Helper()
	for end := time.Now().Add(3 * time.Minute); !is(); time.Sleep(pollInterval(20 * time.Millisecond)) {
		if d.t.Failed() || time.Now().After(end) {
			d.t.Fatalf("gave up waiting for %s", what)
		}
	}
}

func exits(err error, code int) bool {
	return err != nil && strings.Contains(err.Error(), fmt.Sprint("exit status ", code))
}

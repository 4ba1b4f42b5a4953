package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const (
	routineRate = "100mbit" // of the replication link
	// routineBytes of the guest's disk hold random data, which takes over 5 s to copy.
	routineBytes = 64 << 20
)

// routine is a cluster with a throttled link, and a guest whose client counts across restarts.
type routine struct {
	*large
	binary string
	state  map[string]*loopdev.Volatile // by host; without one, a host's page cache survives a power cut
	acked  atomic.Int64                 // the highest count that the client has received
}

// newRoutine starts the guest on host a alone. The volatile hosts lose unflushed data with their power.
func newRoutine(t *testing.T, volatile ...string) *routine {
	r := &routine{binary: filepath.Join(t.TempDir(), "pollux"), state: map[string]*loopdev.Volatile{}}
	r.large = &large{t: t}
	r.install()
	r.large = newEmptyLarge(t, demo.Options{Silence: 2 * time.Second, Binaries: map[string]string{"a": r.binary, "b": r.binary}})
	for _, host := range volatile {
		r.powerCycle(host, func() { r.state[host] = loopdev.MakeVolatile(t, r.Node(host).Config.StateDir, 4<<30) })
		r.must(r.AwaitVoters(t.Context()))
	}
	r.create(routineBytes, "--restart-delay", "1s")
	r.throttle("a")
	r.throttle("b")
	r.count()
	return r
}

func (r *routine) throttle(host string) { (&mirrored{large: r.large}).limitLink(host, routineRate) }

// install replaces the hosts' binary, as an upgrade does.
func (r *routine) install() {
	b, err := os.ReadFile(testbed.Binary)
	r.must(err)
	r.must(os.WriteFile(r.binary+".new", b, 0o755))
	r.must(os.Rename(r.binary+".new", r.binary))
}

func (r *routine) status() *console.Guest {
	r.t.Helper()
	return r.until("a status", func(*console.Guest) bool { return true })
}

func (r *routine) until(what string, done func(*console.Guest) bool) (g *console.Guest) {
	r.t.Helper()
	r.await(what, func() bool {
		var err error
		g, err = r.Node("w").Client().Guest(r.t.Context(), largeGuest)
		return err == nil && done(g)
	})
	return g
}

func (r *routine) twoCopies() {
	r.t.Helper()
	r.until("the second copy", func(g *console.Guest) bool { return g.Assignment.SecondDisk() != "" })
}

// increment counts on one connection until that fails, or enough returns true.
func (r *routine) increment(ctx context.Context, enough func() bool) bool {
	dialCtx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	raw, err := r.Dial(dialCtx)
	if err != nil {
		<-dialCtx.Done()
		return false
	}
	defer raw.Close()
	for conn := lincheck.NewConn(raw); ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		_ = raw.SetDeadline(time.Now().Add(time.Second))
		reply, err := conn.Do("INCR", "count")
		if err != nil {
			return false
		}
		if before := r.acked.Swap(reply.Number); reply.Number <= before {
			r.t.Errorf("the guest counts %+v after it acknowledged %d", reply, before)
		}
		if enough() {
			return true
		}
	}
	return false
}

// count checks that the guest serves, and has every write that it acknowledged.
func (r *routine) count() {
	r.t.Helper()
	r.await("a reply", func() bool { return r.increment(r.t.Context(), func() bool { return true }) })
}

// counting runs do while the client counts.
func (r *routine) counting(do func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() {
		for ctx.Err() == nil {
			r.increment(ctx, func() bool { return false })
		}
	})
	do()
}

// spent is the time that the guest spent in each state during an operation.
type spent struct{ down, oneCopy, mirrored time.Duration }

// measure samples the guest's state during an operation, and logs a row of the table in docs/routine.md.
func (r *routine) measure(name string, do func()) (s spent) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.t.Context())
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for last := time.Now(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			g, err := r.Node("w").Client().Guest(ctx, largeGuest)
			if err != nil {
				continue
			}
			a, took := &g.Assignment, time.Since(last)
			if last = last.Add(took); !a.Runs() && a.Desired == raftstate.DesiredRunning {
				s.down += took
			}
			if a.Mode == raftstate.Solo || a.HasOneCopy() && a.CleanStop.Replica.Incarnation == 0 {
				s.oneCopy += took
			}
			if a.Mirrored {
				s.mirrored += took
			}
		}
	})
	func() {
		defer sampler.Wait()
		defer cancel()
		do()
	}()
	r.t.Logf("| %s | %.1f s | %.1f s | %.1f s |", name, s.down.Seconds(), s.oneCopy.Seconds(), s.mirrored.Seconds())
	return s
}

// startsMirrored measures an operation that starts the guest, and checks by its terms that it never ran solo.
func (r *routine) startsMirrored(name string, command ...string) {
	r.t.Helper()
	before := r.status().Assignment
	r.measure(name, func() { r.guest(command[0], command[1:]...); r.protected() })
	if a := r.status().Assignment; a.PrimaryTerm <= before.PrimaryTerm || a.Term-a.PrimaryTerm != a.ModeChanges-before.ModeChanges {
		r.t.Errorf("%s: the guest ran solo: from %+v to %+v", name, before, a)
	}
	r.count()
}

func (r *routine) command(args ...string) string {
	r.t.Helper()
	out, err := r.Node("w").Command(r.t.Context(), "", args...)
	r.must(err)
	return out
}

func (r *routine) powerCycle(host string, meanwhile func()) {
	r.t.Helper()
	r.Ignore(host, true)
	r.must(r.Node(host).PowerOff())
	if state := r.state[host]; state != nil {
		state.Cut()
	}
	meanwhile()
	r.must(r.Node(host).Start())
	r.throttle(host)
	r.Ignore(host, false)
}

func (r *routine) upgrade() {
	r.install()
	r.until("outdated processes", func(g *console.Guest) bool {
		return len(g.Processes) == 2 && g.Processes[0].Outdated && g.Processes[1].Outdated
	})
}

// A guest has one copy only while its other host is off, or its changes are being copied.
func TestRoutineOperations(t *testing.T) {
	if !session(t) {
		return
	}
	r := newRoutine(t)
	r.guest("stop", "--yes")
	r.measure("Second host for a stopped guest", func() {
		r.guest("hosts", "a,b")
		if out := r.command("alarm", "list"); !strings.Contains(out, "has one copy") {
			t.Errorf("the alarms are\n%s", out)
		}
		r.guest("protect")
	})
	if out := r.command("alarm", "list"); r.status().Assignment.SecondDisk() != "b" || strings.Contains(out, "has one copy") {
		t.Errorf("after `guest protect` the alarms are\n%s", out)
	}
	r.startsMirrored("Start", "start")
	r.startsMirrored("Reboot", "reboot")
	r.guest("set", "--memory", "48M")
	r.startsMirrored("Reboot with more memory", "reboot")
	r.measure("Suspend", func() { r.guest("suspend"); r.twoCopies() })
	r.startsMirrored("Resume", "resume")
	r.measure("Stop", func() { r.guest("stop", "--yes"); r.twoCopies() })
	r.guest("set", "--add-disk", "size=16M")
	r.measure("Start with an added disk", func() { r.guest("start"); r.protected() })
	r.count()
	r.measure("Forced stop", func() { r.guest("stop", "--force", "--yes"); r.twoCopies() })
	r.guest("mode", "mirror")
	r.startsMirrored("Start in mirror mode", "start")
	r.guest("suspend")
	r.startsMirrored("Resume in mirror mode", "resume")
	r.guest("mode", "checkpoints")
	r.guest("protect")
	if s := r.measure("Switchover", func() { r.guest("switchover"); r.protected() }); s != (spent{}) {
		t.Errorf("a switchover: %+v", s)
	}
	r.upgrade()
	if s := r.measure("Renewal", func() { r.guest("renew") }); s.down > 0 || s.oneCopy >= 10*time.Second {
		t.Errorf("a renewal waits for a backoff: %+v", s)
	}
	host := r.protected().Primary
	if s := r.measure("Entering maintenance", func() { r.command("host", "maintenance", "on", host); r.protected() }); s != (spent{}) {
		t.Errorf("entering maintenance: %+v", s)
	}
	r.startsMirrored("Reboot, other host in maintenance", "reboot")
	r.powerCycle(host, func() { r.until("solo", func(g *console.Guest) bool { return g.Mode == raftstate.Solo }); r.count() })
	r.measure("Return of a host in maintenance", func() { r.protected() })
	r.command("host", "maintenance", "off", host)
	r.count()

	r.rollingUpgrade()

	// A write from outside is not in the second copy, which therefore must not count.
	r.guest("stop", "--yes")
	r.twoCopies()
	g := r.until("the processes to exit", func(g *console.Guest) bool { return len(g.Processes) == 0 })
	f, err := os.OpenFile(r.disk(g.CurrentDisk), os.O_WRONLY, 0)
	r.must(err)
	_, err = f.WriteAt([]byte("written offline"), routineBytes)
	r.must(err)
	r.must(f.Close())
	r.guest("start")
	r.protected()
	if !bytes.HasPrefix(r.equalCopies()[routineBytes:], []byte("written offline")) {
		t.Error("the write is lost")
	}
}

// equalCopies stops the guest, checks that both hosts have the same first disk, and returns its content.
func (r *routine) equalCopies() []byte {
	r.t.Helper()
	r.guest("stop", "--yes")
	r.twoCopies()
	a, errA := os.ReadFile(r.disk("a"))
	b, errB := os.ReadFile(r.disk("b"))
	if r.must(errors.Join(errA, errB)); !bytes.Equal(a, b) {
		r.t.Error("the copies differ")
	}
	return a
}

// An imported image gets its second copy by itself, which then replaces a first one that is lost.
func TestImportedGuestGetsASecondCopy(t *testing.T) {
	if !session(t) {
		return
	}
	r := &routine{large: newEmptyLarge(t, demo.Options{Silence: 2 * time.Second})}
	image := append(make([]byte, 8<<20), strings.Repeat("imported", 1<<20)...)
	r.must(os.MkdirAll(filepath.Dir(r.disk("b")), 0o700))
	r.must(os.WriteFile(r.disk("b"), image, 0o600))
	r.createOnBoth("16M")
	r.until("the second copy", func(g *console.Guest) bool { return g.Assignment.SecondDisk() == "a" && len(g.Processes) == 0 })
	r.must(os.RemoveAll(filepath.Dir(r.disk("b"))))
	r.guest("start")
	if g := r.protected(); g.Primary != "a" {
		t.Errorf("the guest has started without its disks: %+v", g)
	}
	if got, err := os.ReadFile(r.disk("a")); err != nil || string(got[8<<20:]) != string(image[8<<20:]) {
		t.Errorf("the image is lost: %v", err)
	}
}

func (r *routine) createOnBoth(diskSize string) {
	r.guest("create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24 quiet=1", "--disk", "size="+diskSize)
}

// An image that is imported after the guest's creation raises the alarm too, and can be replaced while it is copied.
func TestImportIntoAnExistingGuest(t *testing.T) {
	if !session(t) {
		return
	}
	r := &routine{large: newEmptyLarge(t, demo.Options{Silence: 2 * time.Second})}
	r.createOnBoth("16M")
	importImage := func(seed byte) string {
		path, image := filepath.Join(t.TempDir(), "image.raw"), make([]byte, 16<<20)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(image)
		r.must(errors.Join(os.WriteFile(path, image, 0o600), os.MkdirAll(filepath.Dir(r.disk("a")), 0o700)))
		r.await("the import", func() bool { // a busy host may be slow to release the disk
			_, err := r.Node("a").Command(t.Context(), "", "disk", "import", path, r.disk("a"), "--format", "raw", "--force")
			return err == nil
		})
		return string(image)
	}
	importImage(1)
	r.guest("set", "--memory", "48M") // otherwise its host looks only every two minutes
	r.await("the alarm", func() bool { return strings.Contains(r.command("alarm", "list"), "only a has its imported disks") })

	(&mirrored{large: r.large}).limitLink("b", "1mbit")
	r.guest("protect", "--no-wait")
	r.until("the copy", func(g *console.Guest) bool { return len(g.Processes) == 2 && g.Assignment.AwaitsCopy("b") })
	want := importImage(2)
	r.throttle("b")
	r.twoCopies()
	if got, err := os.ReadFile(r.disk("b")); err != nil || string(got) != want {
		t.Errorf("the second copy is not that of the second image: %v", err)
	}
}

// The first start is mirrored too, on files and on block devices.
func TestFirstStartIsMirrored(t *testing.T) {
	for _, medium := range []string{"file", "device"} {
		t.Run(medium, func(t *testing.T) {
			if !session(t) {
				return
			}
			r := &routine{large: newEmptyLarge(t, demo.Options{Silence: 2 * time.Second})}
			for _, host := range []string{"a", "b"} {
				if medium == "device" {
					r.must(errors.Join(os.MkdirAll(filepath.Dir(r.disk(host)), 0o700), os.Symlink(loopdev.New(t, 16<<20, 512), r.disk(host))))
				}
			}
			r.createOnBoth("16M")
			r.startsMirrored("First start", "start")
			r.startsMirrored("Reboot", "reboot")
			r.powerCycle(r.protected().Primary, r.count)
		})
	}
}

// rollingUpgrade runs `pollux upgrade run` with a hook that fails once, on the second host.
func (r *routine) rollingUpgrade() {
	home, dir := r.protected().Primary, r.t.TempDir()
	hook := fmt.Sprintf(`cd %s; echo $POLLUX_MEMBER >>log; [ $POLLUX_MEMBER = a ] || [ -e tried ] || ! touch tried`, dir)
	args := []string{"upgrade", "run", "a", "b", "--state", filepath.Join(dir, "state"), "--hook", hook}
	if out := r.command(append(args, "--dry-run", "--outage", "15m")...); !strings.Contains(out, "30m") {
		r.t.Errorf("the dry run prints\n%s", out)
	}
	r.upgrade()
	if out, err := r.Node("w").Command(r.t.Context(), "", args...); err == nil || r.status().Primary != "a" {
		r.t.Errorf("with a failing hook: %v\n%s", err, out)
	}
	r.command(args...)
	log, err := os.ReadFile(filepath.Join(dir, "log"))
	r.must(err)
	g := r.protected()
	if _, err := os.Stat(filepath.Join(dir, "state")); err == nil || string(log) != "a\nb\nb\n" || g.Primary != home || g.Processes[0].Outdated || g.Processes[1].Outdated {
		r.t.Errorf("the hook ran for %q, the state file: %v, the guest: %+v", log, err, g)
	}
	r.count()
}

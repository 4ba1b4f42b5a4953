package e2e

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/versions"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

const (
	// releaseVariable passes the built release to the isolated run of the test.
	releaseVariable = "POLLUX_E2E_RELEASE"
	// stoppedGuest is stopped while the daemons are upgraded.
	stoppedGuest = "archive"
	// upgradeMiB is the size of each guest's second disk, which is full of random data.
	upgradeMiB = 64
)

// storageUpgrade is a cluster of the last release with two guests on the storage bulk.
type storageUpgrade struct {
	*accidents
	// binaries are the links through which the members run Pollux.
	binaries map[string]string
}

// A cluster of the last release with named storage is upgraded member by member. No step copies a disk again, the resyncs after a start
// or a power cut compare only what was written, and the existing copies get a generation.
func TestUpgradeCopiesNoDisk(t *testing.T) {
	if !testbed.InSession() {
		polluxBinary(t) // or skip
		needRoot(t, "namespaces, bridges and taps")
		if kvm.Simulated {
			t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -tags=simkvm")
		}
		t.Setenv(releaseVariable, versions.Before(t).Pollux(t))
	}
	if !session(t) {
		return
	}
	u := newStorageUpgrade(t)
	for _, member := range []string{"w", "b", "a"} {
		u.copiesNothing("upgrade of "+member, func() { u.upgrade(member) })
		u.serves()
	}
	u.copiesNothing("renewal", func() { u.guest("renew") }) // it ends with a switchover
	u.serves()
	u.copiesNothing("stop and start", func() {
		u.guest("stop", "--yes")
		u.guest("start")
	}, largeGuest)
	u.reconnect()
	u.copiesNothing("first start", func() { u.command("guest", "start", stoppedGuest) }, stoppedGuest)

	for _, host := range []string{"a", "b"} {
		stamps, _ := filepath.Glob(filepath.Join(u.storage(host, "bulk"), volume.Guests, "*", "*"+volume.GenerationSuffix))
		if len(stamps) != 4 {
			t.Errorf("%s has four disks, and the stamps %v", host, stamps)
		}
	}

	u.awaitBase(stoppedGuest)
	u.copiesNothing("power cut", func() {
		primary := u.protected().Primary
		u.failOver(primary)
		u.awaitNamed(stoppedGuest, "the loss of "+primary, func(g *console.Guest) bool { return g.Primary != primary && g.Replica != primary })
		u.bringBack(primary)
	}, largeGuest, stoppedGuest)
	u.serves()
}

func newStorageUpgrade(t *testing.T) *storageUpgrade {
	u := &storageUpgrade{binaries: map[string]string{}}
	for _, member := range []string{"a", "b", "w"} {
		u.binaries[member] = filepath.Join(t.TempDir(), "pollux")
		if err := os.Symlink(os.Getenv(releaseVariable), u.binaries[member]); err != nil {
			t.Fatal(err)
		}
	}
	u.accidents = newStageWithStorage(t, demo.Options{Binaries: u.binaries})
	for i, name := range []string{largeGuest, stoppedGuest} {
		u.command("guest", "create", name, "--hosts", "a", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
			"--cmdline", fmt.Sprintf("ip=10.77.0.%d/24 quiet=1", 10+i), "--start",
			"--disk", "size=16M,storage=bulk", "--disk", fmt.Sprintf("size=%dM,storage=bulk", upgradeMiB))
		u.awaitNamed(name, "its first start", func(g *console.Guest) bool { return g.State == "solo" })
		u.command("guest", "stop", name, "--force", "--yes")
		u.writeRandom(name)
		u.command("guest", "start", name)
		u.command("guest", "hosts", name, "a,b")
		if _, sent := u.lastResync(name); sent < upgradeMiB {
			t.Fatalf("the first resync of %s sent %d MiB, and its data has %d", name, sent, upgradeMiB)
		}
	}
	u.awaitBase(stoppedGuest)
	u.command("guest", "stop", stoppedGuest, "--yes")
	u.awaitNamed(stoppedGuest, "both copies to be current", func(g *console.Guest) bool { return g.Assignment.SecondDisk() != "" })
	u.reconnect()
	return u
}

func (u *storageUpgrade) command(args ...string) {
	u.t.Helper()
	_, err := u.Node("w").Command(u.t.Context(), "", args...)
	u.must(err)
}

// writeRandom writes random data to the second disk of a stopped guest on a.
func (u *storageUpgrade) writeRandom(guest string) {
	f, err := os.OpenFile(filepath.Join(u.Node("a").Config.GuestDir(guest), "disk1.raw"), os.O_WRONLY, 0)
	u.must(err)
	defer f.Close()
	u.must(unix.Flock(int(f.Fd()), unix.LOCK_EX)) // waits for the guest's process to exit
	_, err = io.CopyN(f, rand.NewChaCha8([32]byte{}), upgradeMiB<<20)
	u.must(err)
	u.must(f.Sync())
}

// upgrade restarts a member's daemon with this version.
func (u *storageUpgrade) upgrade(member string) {
	u.must(os.Remove(u.binaries[member]))
	u.must(os.Symlink(testbed.Binary, u.binaries[member]))
	n := u.Node(member)
	u.must(n.SignalDaemon(unix.SIGTERM))
	select {
	case <-n.DaemonDone():
	case <-time.After(waitLimit):
		u.t.Fatalf("the daemon of %s does not exit", member)
	}
	u.must(n.Start())
	u.await("the daemon of "+member, func() bool {
		_, err := n.Client().Status(u.t.Context())
		return err == nil
	})
	u.protected()
}

func (u *storageUpgrade) awaitNamed(guest, what string, done func(*console.Guest) bool) {
	u.t.Helper()
	u.await(guest+": "+what, func() bool {
		g, err := u.Node("w").Client().Guest(u.t.Context(), guest)
		return err == nil && done(g)
	})
}

// awaitBase waits until both hosts' write-intent records have the same base. A primary sets it up shortly after a
// resync, and without it the next resync compares everything.
func (u *storageUpgrade) awaitBase(guest string) {
	u.t.Helper()
	base := func(host string) (id checkpoint.BaseID) {
		const offset = 24 // in the header (replica/writeintent)
		if b, _ := os.ReadFile(filepath.Join(u.Node(host).Config.GuestDir(guest), "changes")); len(b) > offset {
			copy(id[:], b[offset:])
		}
		return id
	}
	u.await(guest+": a common base", func() bool {
		id := base("a")
		return !id.IsZero() && id == base("b")
	})
}

// lastResync waits until a guest is protected, and returns how many MiB its primary's last resync compared and sent.
// Both are zero if that process became the primary in a switchover, and has made none.
func (u *storageUpgrade) lastResync(guest string) (compared, sent int) {
	u.t.Helper()
	var how string
	u.awaitNamed(guest, "protection", func(g *console.Guest) bool {
		i := slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Status != nil && p.Status.Role == ipc.RolePrimary })
		if i >= 0 {
			how = g.Processes[i].Status.Filled
		}
		return i >= 0 && g.State == "protected"
	})
	var total int
	var err error
	if strings.HasPrefix(how, "by record") {
		_, err = fmt.Sscanf(how, "by record: %d of %d MiB compared, %d MiB sent", &compared, &total, &sent)
	} else if how != "" {
		_, err = fmt.Sscanf(how, "by comparison of all %d MiB, %d MiB sent", &compared, &sent)
	}
	u.t.Logf("last resync of %s: %q", guest, how)
	u.must(err)
	return compared, sent
}

// replicated returns the bytes that have crossed the replication link in either direction.
func (u *storageUpgrade) replicated() int64 {
	sent, received, err := u.Node("a").Traffic(testbed.Replication)
	u.must(err)
	return int64(sent + received)
}

// copiesNothing checks that a step replicates little data. It also checks the last resync of the given guests.
func (u *storageUpgrade) copiesNothing(step string, do func(), guests ...string) {
	u.t.Helper()
	before := u.replicated()
	do()
	for _, guest := range guests {
		if compared, sent := u.lastResync(guest); compared >= upgradeMiB || sent > upgradeMiB/4 {
			u.t.Errorf("%s: the resync of %s compared %d MiB and sent %d MiB, and its data has %d", step, guest, compared, sent, upgradeMiB)
		}
	}
	crossed := (u.replicated() - before) >> 20
	if u.t.Logf("%s: %d MiB crossed the replication link", step, crossed); crossed > upgradeMiB/4 {
		u.t.Errorf("%s: that is too much for %d MiB of unchanged data", step, upgradeMiB)
	}
}

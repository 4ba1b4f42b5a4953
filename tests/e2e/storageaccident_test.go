package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tools/demo"
)

// accidents is a cluster whose guest has its ledger on the storage bulk. Each host also has an empty storage, spare.
type accidents struct {
	*mirrored
	dir string
	// chart is the value of the last acknowledged SET.
	chart string
}

// An accident happens to a host's bulk while the host is off. It puts another directory in its place.
type accident struct {
	name string
	// with returns that directory. old is a copy of the victim's bulk from before the last writes.
	with func(a *accidents, victim, old string) string
	// usable is true if the storage stays available, and harmless if the copy on it is current.
	usable, harmless bool
}

var allAccidents = []accident{
	{name: "rollback", usable: true, with: func(_ *accidents, _, old string) string { return old }},
	{name: "swapped drives", with: func(a *accidents, victim, _ string) string { return a.storage(victim, "spare") }},
	{name: "removed drive", with: func(a *accidents, _, _ string) string { return a.t.TempDir() }},
	{name: "duplicate of the other host's drive", with: func(a *accidents, victim, _ string) string { return a.copyOf(otherHost(victim)) }},
	{name: "duplicate of its own drive", usable: true, harmless: true, with: func(a *accidents, victim, _ string) string { return a.copyOf(victim) }},
}

// An outage specifies which machines lose power.
type outage string

const (
	oneHost   outage = "power cut of that host"
	blackout  outage = "blackout"
	afterStop outage = "blackout after a clean stop"
)

// Storage is rolled back, swapped, removed and duplicated between power cuts. No outdated copy starts or is backed up, and no acknowledged
// write is lost. POLLUX_E2E_SEED repeats a run, and POLLUX_E2E_ACCIDENTS sets its length.
func TestStorageAccidents(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("POLLUX_E2E_SEED"), "1"), 10, 64)
	rounds, roundsErr := strconv.Atoi(cmp.Or(os.Getenv("POLLUX_E2E_ACCIDENTS"), "5"))
	if err = cmp.Or(err, roundsErr); err != nil {
		t.Fatal(err)
	}
	for i, mode := range []raftstate.OutputMode{raftstate.Checkpoints, raftstate.AlwaysLockstep, raftstate.Mirror} {
		t.Run(string(mode), func(t *testing.T) {
			if !session(t) {
				return
			}
			a, random := newAccidents(t, mode), rand.New(rand.NewPCG(seed, uint64(i)))
			a.play(allAccidents[0], true, blackout) // the worst case is in every run
			order := random.Perm(len(allAccidents))
			for n := range rounds {
				a.play(allAccidents[order[n%len(order)]], random.IntN(2) == 0, []outage{oneHost, blackout, afterStop}[random.IntN(3)])
			}
			a.failOver(a.protected().Primary) // the last replica holds what it should
			a.continues()
		})
	}
}

// The undo point comes from the host that has the current disks, also if the cluster expects them on the restoring one.
func TestRestoreOverARolledBackCopy(t *testing.T) {
	if !session(t) {
		return
	}
	a, dir := newAccidents(t, raftstate.Checkpoints), t.TempDir()
	victim := a.protected().Primary
	a.guest("backup", "--to", dir, "--host", victim)
	old := a.copyOf(victim)
	a.writeAfter(victim, old)
	a.guest("stop", "--yes")
	a.until("both copies to be current", func(g *console.Guest) bool { return g.Assignment.SecondDisk() != "" })
	a.restart([]string{victim}, func() {
		a.must(unix.Renameat2(unix.AT_FDCWD, old, unix.AT_FDCWD, a.storage(victim, "bulk"), unix.RENAME_EXCHANGE))
	})
	restore := func(args ...string) error {
		_, err := a.Node(victim).Command(t.Context(), "", append([]string{"guest", "restore", largeGuest, "--yes"}, args...)...)
		return err
	}
	a.await("the hosts to answer", func() bool { return restore("--from", dir, "--host", victim, "--dry-run") == nil })
	a.must(restore("--from", dir, "--host", victim))

	var undo console.RestorePoint
	a.await("the undo point", func() bool {
		out, _ := a.Node(victim).Command(t.Context(), "", "guest", "restore-points", largeGuest, "-o", "json")
		var list console.RestorePoints
		_ = json.Unmarshal([]byte(out), &list)
		return slices.ContainsFunc(list.Points, func(p console.RestorePoint) bool { undo = p; return p.Kind == restorepoint.Undo })
	})
	a.must(restore(undo.ID, "--start"))
	a.continues()
}

func otherHost(host string) string { return map[string]string{"a": "b", "b": "a"}[host] }

// newStageWithStorage returns the cluster without a guest.
func newStageWithStorage(t *testing.T, o demo.Options) *accidents {
	o.NoGuest, o.Silence = true, 2*time.Second
	l := &large{Stage: newStageWith(t, o), t: t}
	a := &accidents{mirrored: &mirrored{large: l}, dir: t.TempDir()}
	for _, host := range []string{"a", "b"} {
		a.configure(host, "\n[storage]\n")
		for _, name := range []string{"bulk", "spare"} {
			a.must(os.MkdirAll(a.storage(host, name), 0o700))
			a.must(os.WriteFile(filepath.Join(a.storage(host, name), volume.Marker), nil, 0o600))
			a.configure(host, fmt.Sprintf("%s = %q\n", name, a.storage(host, name)))
		}
		a.restart([]string{host}, func() {})
	}
	return a
}

func newAccidents(t *testing.T, mode raftstate.OutputMode) *accidents {
	a := newStageWithStorage(t, demo.Options{})
	a.guest("create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--start", "--disk", "size=16M,storage=bulk", "--mode", string(mode), "--restart-delay", "1s")
	a.protected()
	a.reconnect()
	return a
}

func (a *accidents) storage(host, name string) string { return filepath.Join(a.dir, host, name) }

func (a *accidents) copyOf(host string) string {
	to := a.t.TempDir()
	a.must(exec.Command("cp", "-a", a.storage(host, "bulk")+"/.", to).Run())
	return to
}

// restart cuts the power of members in order, and brings them back.
func (a *accidents) restart(members []string, meanwhile func()) {
	for _, name := range members {
		a.must(a.Node(name).PowerOff())
	}
	meanwhile()
	for _, name := range members {
		a.must(a.Node(name).Start())
	}
	a.must(a.AwaitVoters(a.t.Context()))
}

func (a *accidents) play(what accident, onPrimary bool, how outage) {
	before := a.protected()
	victim := map[bool]string{true: before.Primary, false: before.Replica}[onPrimary]
	a.t.Logf("%s on %s (primary: %t) during a %s", what.name, victim, onPrimary, how)
	old := a.copyOf(victim)
	a.writeAfter(victim, old)

	off := []string{"w", before.Primary, before.Replica} // without a quorum the roles stay
	switch how {
	case oneHost:
		off = []string{victim}
	case afterStop:
		a.guest("stop", "--yes")
		a.until("both copies to be current", func(g *console.Guest) bool { return g.Assignment.SecondDisk() != "" })
	case blackout:
	}
	var other string
	exchange := func() {
		a.must(unix.Renameat2(unix.AT_FDCWD, other, unix.AT_FDCWD, a.storage(victim, "bulk"), unix.RENAME_EXCHANGE))
	}
	a.restart(off, func() {
		other = what.with(a, victim, old)
		exchange()
		if how == oneHost {
			a.until("the other host to continue", func(g *console.Guest) bool { return g.Term > before.Term && g.Primary != victim })
		}
	})
	if how == afterStop {
		a.backsUpNothingOld(victim)
		_, _ = a.Node("w").Command(a.t.Context(), "", "guest", "start", largeGuest) // it reports the victim's storage, and the guest starts all the same
	}

	onlyCopyLost := onPrimary && how == blackout && !what.harmless
	if onlyCopyLost {
		a.until("the victim to refuse the start", func(g *console.Guest) bool {
			if g.Assignment.PrimaryTerm > before.Term {
				a.t.Fatalf("the guest has started on %s without its current disk", g.Primary)
			}
			return strings.Contains(g.Detail, a.storage(victim, "bulk")) && (g.State == "lost" || !what.usable)
		})
	} else {
		a.continues()
	}
	if onlyCopyLost || !what.usable {
		a.backsUpNothingOld(victim)
		a.restart([]string{victim}, exchange)
	}
	a.continues()
	g := a.protected()
	if !a.backsUpNothingOld(g.Replica) {
		a.t.Fatalf("the replica on %s makes no backup", g.Replica)
	}
}

// writeAfter makes a copy of a host's storage outdated: it returns once the host has recorded a later generation.
func (a *accidents) writeAfter(host, copied string) {
	a.serves()
	a.chart = fmt.Sprintf("chart-%08d", a.count)
	_, err := a.conn.Do("SET", "chart", a.chart)
	a.must(err)
	stamps, _ := filepath.Glob(filepath.Join(copied, volume.Guests, largeGuest, "*"+volume.GenerationSuffix))
	if len(stamps) != 1 {
		a.t.Fatalf("%s has the stamps %v", host, stamps)
	}
	seen := [][]byte{}
	a.await("two more generations", func() bool { // the first may be the one that the copy has caught halfway
		record, _ := os.ReadFile(a.disk(host) + volume.GenerationSuffix)
		if !slices.ContainsFunc(seen, func(b []byte) bool { return bytes.Equal(b, record) }) {
			seen = append(seen, record)
			a.serves()
		}
		return len(seen) > 2
	})
}

// continues waits until the guest runs, and checks that it has every acknowledged write.
func (a *accidents) continues() {
	a.until("the guest to run", func(g *console.Guest) bool {
		return slices.Contains([]string{"solo", "syncing", "mirrored", "protected"}, g.State)
	})
	a.reconnect()
}

// backsUpNothingOld asks a host for a backup. If it makes one, that must have the last SET.
func (a *accidents) backsUpNothingOld(host string) (made bool) {
	dir := a.t.TempDir()
	if _, err := a.Node(host).Command(a.t.Context(), "", "guest", "backup", largeGuest, "--to", dir, "--host", host); err != nil {
		a.t.Logf("no backup on %s: %v", host, err)
		return false
	}
	disk, err := backupstore.Open(filepath.Join(dir, largeGuest+"-disk0.1.index"), encryption.Keys{})
	a.must(err)
	defer disk.Close()
	var image []byte
	a.must(backupstore.Walk(a.t.Context(), disk, func(data []byte, _ int64) error { image = append(image, data...); return nil }, func(int64) {}))
	if !bytes.Contains(image, []byte(a.chart)) {
		a.t.Fatalf("the backup on %s lacks %s", host, a.chart)
	}
	return true
}

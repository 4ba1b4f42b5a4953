package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const (
	changedBlocks = 50 << 20 / cbt.BlockBytes
	benchRounds   = 5
	// shortestWindow is for how long client waits are recorded at least, with and without an operation.
	shortestWindow = 2 * time.Second
)

func needBench(t *testing.T) {
	if os.Getenv("POLLUX_BENCH_SIZE") == "" {
		t.Skip("a measurement: run `make bench-size`")
	}
}

// benchRuns returns the number of runs for each median.
func benchRuns(t *testing.T) int {
	runs, err := strconv.Atoi(cmp.Or(os.Getenv("POLLUX_BENCH_RUNS"), "3"))
	if err != nil || runs < 1 {
		t.Fatal("POLLUX_BENCH_RUNS must be a positive number")
	}
	return runs
}

func benchSession(t *testing.T) bool {
	needBench(t)
	if testbed.InSession() {
		return session(t)
	}
	polluxBinary(t) // or skip
	t.Setenv(binaryVariable, publicCopy(t))
	// Unlike session, this has no time limit and shows results as they come.
	if code, err := testbed.IsolateArgs(t.Context(), []string{"-test.run=^" + t.Name() + "$", "-test.v"}, os.Stdout); err != nil || code != 0 {
		t.Errorf("the session ended with %d: %v", code, err)
	}
	return false
}

// longestWait returns the longest time that a client waits for a durable write while fn runs.
func (l *large) longestWait(fn func()) (longest time.Duration) {
	c := l.connect()
	var done atomic.Bool
	var client sync.WaitGroup
	client.Go(func() {
		for ; !done.Load(); time.Sleep(10 * time.Millisecond) {
			began := time.Now()
			if _, err := c.Do("INCR", "n"); err != nil {
				l.t.Error(err)
				return
			}
			longest = max(longest, time.Since(began))
		}
	})
	defer client.Wait()
	defer done.Store(true)
	fn()
	return // with what the client has seen when it has ended
}

func timed(fn func()) time.Duration {
	began := time.Now()
	fn()
	return time.Since(began)
}

func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// measure runs an operation in rounds, each followed by an idle window of the same length. It returns the median time.
func (l *large) measure(name string, prepare, operation func()) time.Duration {
	var took, during, without []time.Duration
	for i := range benchRounds {
		if prepare != nil {
			prepare()
		}
		unix.Sync()
		during = append(during, l.longestWait(func() {
			took = append(took, timed(operation))
			time.Sleep(shortestWindow - took[i])
		}))
		l.awaitIdle()
		without = append(without, l.longestWait(func() { time.Sleep(max(shortestWindow, took[i])) }))
	}
	l.t.Log("longest wait in each round:", during, "without:", without)
	// Medians, because a shared disk stalls now and then, with or without an operation.
	ratio, report := float64(median(during))/float64(median(without)), l.t.Logf
	if ratio > 2 {
		report = l.t.Errorf
	}
	report("RESULT %-28s %6.2f s; longest wait %6.1f ms, without %6.1f ms: %.1fx; worst round %6.1f ms, without %6.1f ms", name, median(took).Seconds(),
		median(during).Seconds()*1e3, median(without).Seconds()*1e3, ratio, slices.Max(during).Seconds()*1e3, slices.Max(without).Seconds()*1e3)
	return median(took)
}

// awaitIdle waits for the end of background work, such as the verification of a backup.
func (l *large) awaitIdle() {
	for _, member := range []string{"a", "b", "c", "w"} { // the stage's polling alone can exceed the limit
		defer l.Ignore(member, l.Ignored(member))
		l.Ignore(member, true)
	}
	used := func() (total time.Duration) {
		for _, host := range []string{"a", "b"} {
			cpu, _ := l.Node(host).CPUTime("")
			total += cpu
		}
		return total
	}
	l.await("idle hosts", func() bool {
		before := used()
		time.Sleep(300 * time.Millisecond)
		return used()-before < 30*time.Millisecond
	})
	unix.Sync()
}

func (l *large) snapshot() { l.on("b", "snapshot create", fmt.Sprint("s", time.Now().UnixNano())) }

func (l *large) export(script string) {
	sums := filepath.Join(l.backups, "sums")
	args := []string{"--sums", sums, "--", "sh", "-ec", script}
	if _, err := os.Stat(sums); err == nil {
		args = append([]string{"--since", sums}, args...)
	}
	l.on("b", "export", args...)
}

// Every operation on a guest with 64 TiB of sparse disks and 256 MiB of data. The scrub runs throughout.
func TestBenchSparseDisks(t *testing.T) {
	if !benchSession(t) {
		return
	}
	l := newLarge(t, demo.Options{Silence: time.Second}, 256<<20, sparseDisks...)
	l.must(l.AddHost(t.Context(), "c"))
	change := func() { l.scatter(changedBlocks) }
	from, to := "b", "c" // an odd number of rounds ends on b
	nextHost := func() { from, to = to, from; l.deleteCopy(to) }
	l.measure("first copy", func() { l.guest("hosts", "a", "--yes"); nextHost() }, func() { l.guest("hosts", "a,"+to); l.protected() })
	l.measure("control: set a note", nil, func() { l.guest("note", time.Now().String()) })
	l.measure("full backup", func() { l.backups = t.TempDir() }, func() { l.backUp("b") })
	l.measure("incremental backup", change, func() { l.backUp("b") })
	l.measure("snapshot", nil, l.snapshot)
	l.measure("export", change, func() {
		l.export(`at="nbd+unix:///?socket=$POLLUX_EXPORT"; nbdcopy "$at/disk0.nbd" null:
			for d in $POLLUX_DISKS; do nbdinfo --map --totals "$at/$d.nbd"; done`)
	})
	round := 0
	l.measure("restore as a new guest", func() { round++ }, func() {
		l.guest("restore", "--from", l.backups, "--as", fmt.Sprint("copy", round), "--isolated", "--yes")
	})
	disk := 0 // another one each round, because a file on ext4 must stay under 16 TiB
	l.measure("grow to 14 TiB", func() { disk++ }, func() { l.guest("set", "--disk-size", fmt.Sprintf("%d=14T", disk)) })
	l.measure("resync", func() { l.Ignore("b", true); l.must(l.Node("b").PowerOff()); change() }, func() { l.bringBack("b") })
	l.measure("replica move", nextHost, func() {
		l.guest("hosts", "a,"+to)
		l.await("the new replica", func() bool { return l.protected().Replica == to })
	})
	t.Logf("RESULT failover: longest wait %v", l.longestWait(func() { l.failOver("a") }))
}

// deleteCopy makes sure that a host which has left the guest needs a full copy to return.
func (l *large) deleteCopy(host string) {
	l.await("the end of the guest's process", func() bool { return l.readBy(host) == 0 })
	l.must(os.RemoveAll(filepath.Dir(l.disk(host))))
	l.awaitIdle()
}

// Snapshots and clones on XFS, of a disk with 512 MiB of data that random writes after a snapshot have fragmented.
func TestBenchReflinks(t *testing.T) {
	if !benchSession(t) {
		return
	}
	l := newLarge(t, demo.Options{Dir: loopdev.Mount(t, "xfs", 200<<30), Silence: time.Second}, 512<<20)
	clones := 0
	measure := func(mode, host string) {
		snapshot := func() { l.guest("snapshot create", fmt.Sprint("s", time.Now().UnixNano()), "--host", host) }
		snapshot()
		l.scatter(5000)
		change := func() { l.scatter(changedBlocks); l.awaitIdle() }
		l.measure("reflink snapshot, "+mode, change, snapshot)
		l.measure("clone, "+mode, change, func() { clones++; l.guest("clone", fmt.Sprint("clone", clones), "--isolated") })
		extents, err := exec.Command("/sbin/filefrag", l.disk(host)).Output()
		l.must(err)
		t.Logf("%s", extents)
	}
	l.connect()
	measure("solo", "a")
	l.guest("hosts", "a,b")
	l.protected()
	measure("protected", "b")
}

// The same scattered changes in 2 GiB and in 20 GiB of data, on XFS.
func TestBenchData(t *testing.T) {
	needBench(t)
	const resultsVariable = "POLLUX_BENCH_RESULTS" // each size has a session of its own
	if !testbed.InSession() {
		t.Setenv(resultsVariable, t.TempDir())
	}
	var backup, snapshot [2]time.Duration
	for i, gib := range []int64{2, 20} {
		t.Run(fmt.Sprint(gib, "GiB"), func(t *testing.T) {
			path := filepath.Join(os.Getenv(resultsVariable), fmt.Sprint(gib))
			var err error
			if benchSession(t) {
				b, s := benchData(t, gib<<30)
				err = os.WriteFile(path, fmt.Appendf(nil, "%d %d", b, s), 0o600)
			} else {
				text, _ := os.ReadFile(path)
				_, err = fmt.Sscan(string(text), &backup[i], &snapshot[i])
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
	for name, took := range map[string][2]time.Duration{"incremental backup": backup, "snapshot": snapshot} {
		if slices.Max(took[:]) > 2*slices.Min(took[:]) {
			t.Errorf("RESULT %s: %v differ by more than a factor of two", name, took)
		}
	}
}

func benchData(t *testing.T, data int64) (backup, snapshot time.Duration) {
	l := newLarge(t, demo.Options{Dir: loopdev.Mount(t, "xfs", 200<<30), Silence: time.Second, MinTimeout: 5 * time.Minute}, data)
	l.must(os.MkdirAll(filepath.Dir(l.disk("b")), 0o700))
	l.must(exec.Command("cp", "--reflink=always", l.disk("a"), l.disk("b")).Run()) // saves disk space
	l.guest("hosts", "a,b")
	l.protected()
	l.thenRefreshed(func() { t.Logf("RESULT full backup: %v", timed(func() { l.backUp("b") })) })
	change := func() { l.scatter(changedBlocks); l.awaitIdle() }
	var counted int64
	backup = l.measure("incremental backup", change, func() {
		before := l.readBy("b")
		l.backUp("b")
		counted = max(counted, l.readBy("b")-before)
	})
	t.Logf("RESULT read: %.1f MiB of the disk; %.1f MiB by the kernel's count, with checksums, scrub and checkpoints", float64(l.readByBackup("b"))/(1<<20), float64(counted)/(1<<20))
	if counted > 2*changedBlocks*cbt.BlockBytes {
		t.Error("that is more than twice what has changed")
	}
	l.checkBackup("b")
	return backup, l.measure("snapshot", change, l.snapshot)
}

// A failover with little and with 8 GiB of memory in use.
func TestBenchMemory(t *testing.T) {
	needBench(t)
	for _, mib := range []int64{0, 8192} {
		t.Run(fmt.Sprint(mib, "MiB"), func(t *testing.T) { benchMemory(t, mib) })
	}
}

func benchMemory(t *testing.T, mib int64) {
	if !benchSession(t) {
		return
	}
	l := newLarge(t, demo.Options{Silence: time.Second, MinTimeout: 5 * time.Minute}, 16<<20, append([]string{"--memory", "11G"}, sparseDisks...)...)
	l.connect()
	l.fillMemory("a", mib<<20)
	l.guest("hosts", "a,b")
	l.protected()
	l.awaitIdle()
	t.Logf("RESULT switchover: longest wait %v", l.longestWait(func() { l.must(l.Switchover(t.Context())) }))
	g := l.protected()
	l.awaitIdle()
	t.Logf("RESULT failover: longest wait %v, of which 1 s is the silence timeout", l.longestWait(func() {
		l.must(l.Node(g.Primary).Cut(testbed.Silent))
		l.connect()
	}))
}

// fillMemory puts random data into the end of a solo guest's memory. Ledger uses only what is below 4 GiB.
func (l *large) fillMemory(host string, n int64) {
	all, err := l.Node(host).Processes()
	l.must(err)
	for _, p := range all {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.PID))
		for _, path := range files {
			if name, _ := os.Readlink(path); !strings.Contains(name, "pollux-guest-ram") {
				continue
			}
			ram, err := os.OpenFile(path, os.O_WRONLY, 0)
			l.must(err)
			_, err = ram.Seek(-n, io.SeekEnd)
			l.must(err)
			_, err = io.CopyN(ram, rand.NewChaCha8([32]byte{}), n)
			l.must(errors.Join(err, ram.Close()))
			return
		}
	}
	l.t.Fatal("the guest's memory was not found")
}

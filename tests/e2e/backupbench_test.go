package e2e

import (
	"bufio"
	"cmp"
	"crypto/subtle"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/s3"
	"github.com/pollux-ha/pollux/tools/demo"
)

// Backups and restores of a guest whose disk is full of ordinary files, beside restic.
func TestBenchBackups(t *testing.T) {
	needBench(t)
	t.Setenv(parts.Variable, "1")
	for _, gib := range []int64{2, 20} {
		t.Run(fmt.Sprint(gib, "GiB"), func(t *testing.T) {
			if s3.Install(t); benchSession(t) {
				benchBackups(t, gib<<30, benchRuns(t))
			}
		})
	}
}

// backupBench has one copy of the disk at a time: each restore recreates it.
type backupBench struct {
	*large
	server s3.Server
	size   int64
	sum    uint64
}

// quietBackups is the number of backups of a guest that writes once between them.
const quietBackups = 16

type backupCost struct {
	backup, restore, incremental time.Duration
	bytes, quietBytes            int64 // stored after one backup, and after quietBackups
	backupMemory, restoreMemory  int64
}

func benchBackups(t *testing.T, size int64, runs int) {
	b := backupBench{large: &large{Stage: newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second}), t: t, backups: t.TempDir()}, size: size}
	b.server = attachS3(t, b.Stage, "a")
	for _, member := range []string{"a", "b", "w"} {
		b.Ignore(member, true)
	}
	b.must(os.MkdirAll(filepath.Dir(b.disk("a")), 0o700))
	b.fillWithFiles()
	b.sum = b.checksum()
	rows, err := regexp.Compile(os.Getenv("POLLUX_BENCH_ROWS"))
	b.must(err)
	report := func(name string, run func() backupCost) {
		if !rows.MatchString(name) {
			return
		}
		var all []backupCost
		for range runs {
			all = append(all, run())
			t.Logf("%s: %+v", name, all[len(all)-1])
		}
		mid := func(of func(backupCost) int64) int64 {
			return of(slices.SortedFunc(slices.Values(all), func(a, b backupCost) int { return cmp.Compare(of(a), of(b)) })[runs/2])
		}
		t.Logf("RESULT %-26s %5d MiB, %5d MiB after quiet backups; backup %6.1f s, restore %6.1f s, incremental %5.2f s; memory %d MiB for the backups, %d MiB for the restore", name,
			mid(func(c backupCost) int64 { return c.bytes })>>20, mid(func(c backupCost) int64 { return c.quietBytes })>>20,
			time.Duration(mid(func(c backupCost) int64 { return int64(c.backup) })).Seconds(),
			time.Duration(mid(func(c backupCost) int64 { return int64(c.restore) })).Seconds(), time.Duration(mid(func(c backupCost) int64 { return int64(c.incremental) })).Seconds(),
			mid(func(c backupCost) int64 { return c.backupMemory })>>20, mid(func(c backupCost) int64 { return c.restoreMemory })>>20)
	}
	report("restic, directory", func() backupCost { return b.restic(b.backups) })
	b.guest("create", "--hosts", "a", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--disk", fmt.Sprint("size=", size), "--start")
	b.connect()
	b.on("a", "stop", "--force", "--yes")
	report("directory", func() backupCost { return b.pollux(t.TempDir(), false) })
	if size <= 2<<30 {
		report("directory, running guest", func() backupCost { return b.pollux(t.TempDir(), true) })
	}
	key := filepath.Join(t.TempDir(), "recovery.key")
	for _, args := range [][]string{{"encryption", "new-key", key}, {"encryption", "enable", "--key-file", key, "--yes"}} {
		_, err := b.Node("a").Command(t.Context(), "", args...)
		b.must(err)
	}
	report("directory, encrypted", func() backupCost { return b.pollux(t.TempDir(), false) })
	report("S3, encrypted", func() backupCost { return b.pollux(fmt.Sprint("s3:vault/", time.Now().UnixNano()), false) })
	report("restic, S3", func() backupCost { return b.restic("s3:" + b.server.Endpoint + "/" + b.server.Bucket) })
}

// fillWithFiles fills the disk with Go's module cache and /usr, in blocks of 4 KiB like a file system. Each repetition
// has other byte values, so it compresses equally well but is no duplicate.
func (b backupBench) fillWithFiles() {
	const journalBytes = 4 << 20 // the guest uses only a disk that begins with zeros
	modules, err := exec.Command("go", "env", "GOMODCACHE").Output()
	b.must(err)
	disk, err := os.Create(b.disk("a"))
	b.must(err)
	defer disk.Close()
	w, block, left := bufio.NewWriterSize(disk, 1<<20), make([]byte, 4096), b.size-journalBytes
	_, err = w.Write(make([]byte, journalBytes))
	b.must(err)
	for round := byte(0); left > 0; round++ {
		mask, r := slices.Repeat([]byte{round}, len(block)), bufio.NewReaderSize(nil, 1<<20)
		for _, root := range []string{strings.TrimSpace(string(modules)), "/usr"} {
			b.must(filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
				if left == 0 {
					return fs.SkipAll
				} else if err != nil || !e.Type().IsRegular() {
					return err
				}
				f, err := os.Open(path)
				if err != nil {
					return err
				}
				defer f.Close()
				for r.Reset(f); left > 0 && err == nil; left -= int64(len(block)) {
					n, _ := io.ReadFull(r, block)
					if n == 0 {
						break
					}
					clear(block[subtle.XORBytes(block, block[:n], mask):])
					_, err = w.Write(block)
				}
				return err
			}))
		}
	}
	b.must(w.Flush())
}

// checksum covers the half of the disk in which the guest writes only when it is told to.
func (b backupBench) checksum() uint64 {
	disk, err := os.Open(b.disk("a"))
	b.must(err)
	defer disk.Close()
	h := xxh3.New()
	_, err = io.CopyBuffer(h, io.NewSectionReader(disk, b.size/2, b.size/2), make([]byte, 1<<20))
	b.must(err)
	return h.Sum64()
}

// eachFile visits the files below some paths.
func eachFile(visit func(path string, size int64), roots ...string) {
	for _, root := range roots {
		_ = filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				visit(path, info.Size())
			}
			return nil
		})
	}
}

// cold times an operation that begins with nothing in the page cache, until all that it has written is durable.
func (b backupBench) cold(target string, operation func()) time.Duration {
	unix.Sync()
	eachFile(func(path string, _ int64) {
		if f, err := os.Open(path); err == nil {
			b.must(cmp.Or(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
		}
	}, b.disk("a"), target, b.server.Data)
	return timed(func() { operation(); unix.Sync() })
}

func (b backupBench) stored(target string) (bytes int64) {
	eachFile(func(_ string, size int64) { bytes += size }, target, b.server.Data)
	return bytes
}

// checkAndEmpty checks the restored disk, and deletes the backups.
func (b backupBench) checkAndEmpty(target string) {
	if b.checksum() != b.sum {
		b.t.Fatal("the restored disk differs")
	}
	b.must(os.RemoveAll(target))
	b.server.Wipe(b.t)
}

func (b backupBench) restic(target string) (c backupCost) {
	run := func(args ...string) (memory int64) {
		cmd := exec.Command("restic", append(args, "--no-cache", "--cacert", b.server.CAFile, "--repo", target)...)
		cmd.Env = append(os.Environ(), "RESTIC_PASSWORD=benchmark", "AWS_ACCESS_KEY_ID="+s3.AccessKey, "AWS_SECRET_ACCESS_KEY="+s3.SecretKey)
		cmd.Dir = filepath.Dir(b.disk("a"))
		if out, err := cmd.CombinedOutput(); err != nil {
			b.t.Fatalf("%v: %s", err, out)
		}
		return cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
	}
	run("init")
	c.backup = b.cold(target, func() { c.backupMemory = run("backup", "disk0.raw") })
	c.bytes = b.stored(target)
	b.must(os.Remove(b.disk("a")))
	c.restore = b.cold(target, func() { c.restoreMemory = run("restore", "latest", "--target", ".") })
	b.checkAndEmpty(target)
	return c
}

// pollux makes the full backup of a stopped guest, like restic, unless running is set. The guest then runs.
func (b backupBench) pollux(target string, running bool) (c backupCost) {
	start := sync.OnceFunc(func() { b.on("a", "start"); b.connect() })
	if running {
		start()
	}
	var first string
	backUp := func() { b.on("a", "backup", "--to", target) }
	verified := func() {
		b.await("the verification", func() bool {
			list, err := b.Node("a").Client().RestorePoints(b.t.Context(), largeGuest)
			b.must(err)
			points := slices.DeleteFunc(list.Points, func(p restorepoint.Point) bool { return p.Directory != target })
			time.Sleep(time.Second)
			first = points[0].ID
			return !points[len(points)-1].Verified.IsZero()
		})
		b.awaitIdle()
	}
	c.backupMemory = b.peakMemory(func() {
		c.backup = b.cold(target, backUp)
		c.bytes = b.stored(target)
		verified()
		start()
		conn := b.connect()
		for range quietBackups - 1 {
			_, err := conn.Do("INCR", "n")
			b.must(err)
			backUp()
		}
		c.quietBytes = b.stored(target)
		var incremental []time.Duration
		for range benchRounds {
			b.scatter(changedBlocks)
			unix.Sync()
			incremental = append(incremental, timed(backUp))
		}
		c.incremental = median(incremental)
		verified()
	})
	b.on("a", "stop", "--force", "--yes")
	b.must(os.Remove(b.disk("a")))
	c.restoreMemory = b.peakMemory(func() { c.restore = b.cold(target, func() { b.on("a", "restore", first, "--no-undo", "--yes") }) })
	b.checkAndEmpty(target)
	return c
}

// peakMemory samples the anonymous memory of all of host a's processes during an operation.
func (b backupBench) peakMemory(operation func()) (peak int64) {
	var done atomic.Bool
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for ; !done.Load(); time.Sleep(200 * time.Millisecond) {
			all, _ := b.Node("a").Processes()
			var sum int64
			for _, p := range all {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
				_, rest, _ := strings.Cut(string(status), "RssAnon:")
				var kib int64
				_, _ = fmt.Sscan(rest, &kib) // 0 if it has exited
				sum += kib << 10
			}
			peak = max(peak, sum)
		}
	})
	defer sampler.Wait()
	defer done.Store(true)
	operation()
	return // with what the sampler has seen when it has ended
}

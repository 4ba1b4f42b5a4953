package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// large is a cluster with a large guest. Its data is in the half of disk 0 that LEDGER.SCATTER writes to.
type large struct {
	*demo.Stage
	t          *testing.T
	backups    string
	made       int       // backups in that directory
	lastBackup time.Time // when it began
}

const largeGuest = demo.GuestName

// sparseDisks add up to 64 TiB. ext4 has no files of 16 TiB.
var sparseDisks = strings.Fields(strings.Repeat("--disk size=13T ", 4) + "--disk size=12T")

// newLarge starts the guest on host a alone.
func newLarge(t *testing.T, o demo.Options, dataBytes int64, create ...string) *large {
	l := newEmptyLarge(t, o)
	l.create(dataBytes, create...)
	return l
}

func newEmptyLarge(t *testing.T, o demo.Options) *large {
	o.NoGuest = true
	return &large{Stage: newStageWith(t, o), t: t, backups: t.TempDir()}
}

func (l *large) create(dataBytes int64, create ...string) {
	l.must(os.MkdirAll(filepath.Dir(l.disk("a")), 0o700))
	f, err := os.Create(l.disk("a"))
	l.must(err)
	defer f.Close()
	_, err = io.CopyN(io.NewOffsetWriter(f, dataBytes), rand.NewChaCha8([32]byte{}), dataBytes)
	l.must(err)
	l.must(f.Sync())
	l.guest("create", append([]string{"--hosts", "a", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--start", "--disk", fmt.Sprint("size=", 2*dataBytes)}, create...)...)
}

func (l *large) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *large) await(what string, done func() bool) {
	l.t.Helper()
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			l.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (l *large) disk(host string) string {
	return filepath.Join(l.Node(host).Config.GuestDir(largeGuest), "disk0.raw")
}

// configure appends to a member's configuration.
func (l *large) configure(member, text string) {
	l.t.Helper()
	path := l.Node(member).ConfigFile
	old, err := os.ReadFile(path)
	l.must(err)
	l.must(os.WriteFile(path, append(old, text...), 0o600))
}

// on runs `pollux guest COMMAND NAME ARGS` on a member.
func (l *large) on(member, command string, args ...string) string {
	l.t.Helper()
	out, err := l.Node(member).Command(l.t.Context(), "", append(strings.Fields("guest "+command+" "+largeGuest), args...)...)
	l.must(err)
	return out
}

func (l *large) guest(command string, args ...string) string {
	l.t.Helper()
	return l.on("w", command, args...)
}

func (l *large) protected() *console.Guest {
	l.t.Helper()
	g, err := l.AwaitHealthy(l.t.Context())
	l.must(err)
	return g
}

func (l *large) connect() (c *lincheck.Conn) {
	l.await("the guest to accept connections", func() bool {
		ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Second)
		defer cancel()
		raw, err := l.Dial(ctx)
		if err == nil {
			c = lincheck.NewConn(raw)
			l.t.Cleanup(func() { raw.Close() })
		}
		return err == nil
	})
	return c
}

// scatter has the guest overwrite random blocks of its data.
func (l *large) scatter(blocks int64) {
	c := l.connect()
	do := func(cmdArgs ...string) int64 {
		r, err := c.Do(cmdArgs...)
		l.must(err)
		return r.Number
	}
	until := do("LEDGER.SYNCED") + blocks
	do("LEDGER.SCATTER", fmt.Sprint(blocks))
	l.await("the scattered writes", func() bool { return do("LEDGER.SYNCED") >= until })
}

// readBy returns what a host's processes for the guest have read from files and sockets, by the kernel's count.
func (l *large) readBy(host string) (total int64) {
	all, err := l.Node(host).Processes()
	l.must(err)
	for _, p := range all {
		if counts, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.PID)); err == nil && slices.Contains(p.Argv, "dataplane") {
			n, err := strconv.ParseInt(strings.Fields(string(counts))[1], 10, 64)
			l.must(err)
			total += n
		}
	}
	return total
}

// refreshes counts how often a host has updated its changed block tracking.
func (l *large) refreshes(host string) (n int) {
	logs, _ := filepath.Glob(filepath.Join(l.Node(host).Config.RunDir, "guests", "*.log"))
	for _, path := range logs {
		text, _ := os.ReadFile(path)
		n += strings.Count(string(text), "changed block tracking refreshed")
	}
	return n
}

// backUp makes the next backup on a host.
func (l *large) backUp(host string) {
	l.t.Helper()
	l.lastBackup = time.Now()
	l.on(host, "backup", "--to", l.backups, "--host", host)
	l.made++
}

// readByBackup returns the bytes that the last backup has read from the disks, according to its event.
func (l *large) readByBackup(host string) (read int64) {
	l.await("the backup's event", func() bool {
		log, err := os.ReadFile(filepath.Join(l.Node(host).Config.StateDir, "events.jsonl"))
		l.must(err)
		for line := range bytes.Lines(log) {
			var e audit.Event
			if json.Unmarshal(line, &e) == nil && e.Kind == audit.GuestBackup && e.Time.After(l.lastBackup) {
				n, _ := e.Detail["read_bytes"].(float64)
				read = int64(n)
				return true
			}
		}
		return false
	})
	return read
}

// thenRefreshed runs a backup or an export, and waits for the work that follows it on both hosts.
func (l *large) thenRefreshed(do func()) {
	a, b := l.refreshes("a"), l.refreshes("b")
	do()
	l.await("both hosts to refresh their tracking", func() bool { return l.refreshes("a") > a && l.refreshes("b") > b })
}

// checkBackup compares the data in the last backup with a host's disk.
func (l *large) checkBackup(host string) {
	l.t.Helper()
	chain, err := backupstore.Open(filepath.Join(l.backups, fmt.Sprintf("%s-disk0.%d.index", largeGuest, l.made)), encryption.Keys{})
	l.must(err)
	defer chain.Close()
	disk, err := os.Open(l.disk(host))
	l.must(err)
	defer disk.Close()
	sum := func(r io.ReaderAt) uint64 {
		h := xxh3.New()
		_, err := io.CopyBuffer(h, io.NewSectionReader(r, chain.Size()/2, chain.Size()/2), make([]byte, 1<<20))
		l.must(err)
		return h.Sum64()
	}
	if sum(chain) != sum(disk) {
		l.t.Fatalf("backup %d differs from the disk on %s", l.made, host)
	}
}

// A guest with 64 TiB of sparse disks keeps its changed block tracking through everything that moves or restarts it.
func TestLargeDisks(t *testing.T) {
	if !session(t) {
		return
	}
	const data, changed = 64 << 20, 2
	l := newLarge(t, demo.Options{Silence: time.Second}, data, sparseDisks...)
	l.guest("hosts", "a,b")
	l.protected()
	l.thenRefreshed(func() { l.backUp("b") })
	if read := l.readByBackup("b"); read < data || read > 2*data {
		t.Errorf("the full backup has read %d bytes", read)
	}
	l.await("a base in b's record of changes, which the tracking needs after a crash", func() bool {
		record, _ := os.ReadFile(filepath.Join(filepath.Dir(l.disk("b")), "changes"))
		return bytes.HasPrefix(record, []byte("PXDC"))
	})
	incremental := func(after, host string, limit int64) {
		t.Helper()
		l.backUp(host)
		if read := l.readByBackup(host); read == 0 || read > limit {
			t.Errorf("after %s, %s has read %d bytes; want at most %d", after, host, read, limit)
		}
		l.checkBackup(host)
	}
	const tight = 2 * changed * cbt.BlockBytes
	l.scatter(changed)
	l.must(l.Switchover(t.Context()))
	incremental("a switchover", l.protected().Replica, tight)

	l.scatter(changed)
	l.failOver("b")
	incremental("a failover", "a", tight)
	l.bringBack("b")
	l.scatter(changed)
	incremental("its power loss", "b", data-1) // whole regions of the record of changes

	l.scatter(changed)
	l.guest("stop", "--yes")
	l.backUp("a")
	l.checkBackup("a")
	l.guest("start")
	g := l.protected()
	l.scatter(changed)
	incremental("a restart", g.Replica, 2*tight)
}

func (l *large) failOver(primary string) {
	l.Ignore(primary, true)
	l.must(l.Node(primary).PowerOff())
	_, err := l.AwaitGuest(l.t.Context(), "the failover", func(g *console.Guest) bool { return g.Primary != primary })
	l.must(err)
	l.connect()
}

func (l *large) bringBack(host string) {
	l.Ignore(host, false)
	l.must(l.Node(host).Start())
	l.protected()
}

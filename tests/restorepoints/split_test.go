package restorepoints

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/demo"
)

// With "+split" each host has a second, small file system as named storage. The ledger's journal and added disks are on it.
const bulk = "bulk"

func (s storage) split() bool { return strings.Contains(string(s), "+split") }

func (s storage) named() string {
	if s.split() {
		return bulk
	}
	return raftstate.DefaultStorage
}

// mountBulk returns the value of -points.bulk.
func (s storage) mountBulk(t *testing.T) string {
	var dirs []string
	for range hosts {
		if s.split() {
			dirs = append(dirs, loopdev.Mount(t, s.fileSystem(), 1<<30))
		}
	}
	return strings.Join(dirs, ",")
}

func bulkDir(host string) string { return strings.Split(*bulkDirs, ",")[slices.Index(hosts, host)] }

func (r *run) configureBulk() {
	for _, host := range hosts {
		n := r.Node(host)
		text, err := os.ReadFile(n.ConfigFile)
		r.must(err)
		r.must(os.WriteFile(n.ConfigFile, fmt.Appendf(text, "\n[storage]\n%s = %q\n", bulk, bulkDir(host)), 0o600))
		r.must(n.KillDaemon(r.t.Context()))
		r.heal(step{fault: killHost, victim: host})
	}
}

// fill leaves so many bytes free on a host's named storage.
func fill(host string, left uint64) error {
	f, err := os.OpenFile(filepath.Join(bulkDir(host), "filler"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	end, _ := f.Seek(0, io.SeekEnd)
	for at, piece := end, int64(256<<20); piece >= 4096; {
		b, err := space.OfFile(f)
		if err != nil {
			return err
		}
		if left > 0 && b.FreeBytes < left+uint64(piece) {
			piece /= 2
		} else if err := unix.Fallocate(int(f.Fd()), 0, at, piece); errors.Is(err, unix.ENOSPC) {
			piece /= 2
		} else if at += piece; err != nil {
			return err
		}
	}
	return nil
}

func filling(name string, left uint64, hit func(host, victim string) bool) *fault {
	each := func(do func(host string) error) func(*demo.Node) error {
		return func(victim *demo.Node) (err error) {
			for _, host := range filter(hosts, func(host string) bool { return hit(host, victim.Name) }) {
				err = errors.Join(err, do(host))
			}
			return err
		}
	}
	return &fault{name, each(func(host string) error { return fill(host, left) }),
		each(func(host string) error { return os.Truncate(filepath.Join(bulkDir(host), "filler"), 0) })}
}

var (
	fillBulk = filling("fill named storage", 0, func(host, victim string) bool { return host == victim })
	// fillEveryBulk leaves less than any job or copy-on-write may use.
	fillEveryBulk = filling("use up every reserve", 16<<20, func(string, string) bool { return true })

	moveDisk = &operation{name: "move disk", group: hardware, do: func(c *call) error {
		const disk = 1
		to := bulk
		if c.before.Spec.Disks[disk].OnNamedStorage() {
			to = raftstate.DefaultStorage
		}
		if err := stop.do(c); err != nil {
			return err
		}
		return c.awaitJob(c.client.MoveDisk(c.ctx, guest, console.MoveDiskRequest{Disk: disk, Storage: to}))
	}}
)

// openingSplit has the cases that no run with two file systems may miss.
func (r *run) openingSplit() {
	r.insist(snapshot)
	r.exhaust(r.before.Primary)
	r.take(step{operations: []*operation{snapshot, backupReplica}, fault: fillBulk, victim: r.before.Primary, early: true, outage: 5 * silence})
	r.take(step{operations: []*operation{restoreByID}, fault: fillBulk, victim: r.before.Replica, early: true, outage: 5 * silence})
	spare := filter(hosts, func(host string) bool { return !slices.Contains(r.before.Spec.Hosts, host) })[0]
	r.take(step{operations: []*operation{moveReplica}, fault: fillBulk, victim: spare, early: true, outage: 5 * silence})

	// The survivor of a failover has acknowledged writes that don't fit on its disk.
	r.insist(snapshot)
	survivor := r.Node(r.before.Replica)
	r.exhaust(survivor.Name)
	r.take(step{operations: []*operation{snapshot}, victim: r.before.Primary, outage: silence, fault: &fault{"kill host beside a full one", killHost.inject,
		func(n *demo.Node) error { return errors.Join(killHost.heal(n), fillBulk.heal(survivor)) }}})

	if r.succeedsWhenFull(snapshot) {
		r.t.Fatal("a snapshot has used the reserve")
	}
	if r.noUndo = new(bool); r.succeedsWhenFull(revert) {
		r.t.Fatal("a revert has gone ahead without space for its undo point")
	}
	*r.noUndo = true
	got := r.succeedsWhenFull(revert)
	if !got { // any one operation may fail
		got = r.succeedsWhenFull(revert)
	}
	if got != r.storage.reflinks("b") {
		r.t.Fatalf("a revert without undo on full %s succeeds: %t", r.storage, got)
	}
	r.noUndo = nil
	r.insist(moveDisk)
	r.insist(revert)
	r.take(step{first: stop, operations: []*operation{moveDisk}, fault: killHost, victim: r.before.Primary, outage: silence})
}

// exhaust fills a host's named storage until a write of the guest finds no space there.
func (r *run) exhaust(host string) {
	r.eventually(func(ctx context.Context) error {
		r.must(fill(host, 0))
		g, err := r.api(host).Guest(ctx, guest)
		if err == nil && process(g, host).NoRoom == "" && (host != r.before.Primary || g.Primary == host) {
			return errors.New("the guest still has space on " + host)
		}
		return err
	})
}

func (r *run) succeedsWhenFull(o *operation) bool {
	before := r.counts[o.name]
	r.take(step{operations: []*operation{o}, fault: fillEveryBulk, victim: "a", early: true, outage: waitTimeout})
	return r.counts[o.name].succeeded > before.succeeded
}

// checkVolumes wants the journal on named storage, and exactly one link to each file there but those of removed disks.
func (r *run) checkVolumes() {
	for _, host := range r.before.Spec.Hosts {
		if file, err := filepath.EvalSymlinks(filepath.Join(r.Node(host).Config.GuestDir(guest), "disk0.raw")); !strings.HasPrefix(file, bulkDir(host)) {
			r.t.Errorf("disk 0 on %s is %s: %v", host, file, err)
		}
	}
	for _, host := range hosts {
		r.eventually(func(context.Context) error {
			balance := map[string]int{}
			for _, root := range []string{bulkDir(host), r.Node(host).Config.StateDir} {
				filepath.WalkDir(root, func(path string, e fs.DirEntry, _ error) error {
					if target, err := os.Readlink(path); err == nil {
						balance[target]--
					} else if root == bulkDir(host) && !e.IsDir() && e.Name() != "filler" && e.Name() != volume.IDFile {
						// A generation stamp or undo log without its volume counts as a file without a link.
						disk := strings.TrimSuffix(strings.TrimSuffix(path, volume.GenerationSuffix), volume.PreviousSuffix)
						if disk == path || errorOf(os.Stat(disk)) != nil {
							balance[path]++
						}
					}
					return nil
				})
			}
			r.allowRemovedDisks(host, balance)
			if maps.DeleteFunc(balance, func(_ string, n int) bool { return n == 0 }); len(balance) > 0 {
				return fmt.Errorf("%s has files without a link (1), or links without a file (-1): %v", host, balance)
			}
			return nil
		})
	}
}

// allowRemovedDisks excuses one volume without a link for each removed disk: it stays until an operator purges it.
func (r *run) allowRemovedDisks(host string, balance map[string]int) {
	for id := range r.before.Spec.NextDiskID {
		if slices.Contains(r.before.Spec.DiskIDs(), id) {
			continue
		}
		volumes, _ := filepath.Glob(filepath.Join(bulkDir(host), volume.Guests, guest, fmt.Sprintf("disk%d.*.raw", id)))
		if len(volumes) == 1 && balance[volumes[0]] == 1 {
			delete(balance, volumes[0])
		}
	}
}

package sensors

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/volume"
)

const (
	statTimeout = 2 * time.Second
	// trendsFile stores the trends for the next daemon.
	trendsFile         = "room.json"
	trendsSaveInterval = time.Hour
	// idlePollInterval is how often an idle Place is polled.
	idlePollInterval = 5 * time.Minute
)

// Place is a file or directory that needs free space.
type Place struct {
	Path string
	Use  string // for display
	// Idle is true if nothing writes to it. A host may have the disks of very many stopped guests.
	Idle bool
	// Storage is true for a storage directory, which counts only while it is mounted.
	Storage bool
}

// pathUsage is what the kernel reports about a Place and its file system.
type pathUsage struct {
	device      uint64
	fs          hostinfo.FileSystem
	unallocated uint64 // bytes by which the file's allocation can still grow
	shared      uint64 // the file's shared bytes; see sharing
	reflink     bool   // the file may share blocks
}

// FileSystems monitors the file systems that Pollux uses on a host. One that hangs does not block the others or any
// caller.
type FileSystems struct {
	file string // stores the trends

	mu      sync.Mutex
	pending map[Place]bool // the system calls have not returned yet
	known   map[Place]pathUsage
	polled  map[Place]time.Time // start of the last poll
	all     []hostinfo.FileSystem
	trends  map[string]diagnosis.Trend // by path
	saved   time.Time
	shared  map[Place]sharing

	counting atomic.Bool // countShared is running
}

// NewFileSystems returns a monitor with the trends that an earlier daemon stored in stateDir.
func NewFileSystems(stateDir string, log *zap.Logger) *FileSystems {
	r := &FileSystems{file: filepath.Join(stateDir, trendsFile), pending: map[Place]bool{}, known: map[Place]pathUsage{}, polled: map[Place]time.Time{}, saved: time.Now(), shared: map[Place]sharing{}}
	if b, err := os.ReadFile(r.file); err == nil {
		if err := json.Unmarshal(b, &r.trends); err != nil {
			log.Warn("the disk usage history is lost", zap.String("file", r.file), zap.Error(err))
			r.trends = nil
		}
	}
	if r.trends == nil {
		r.trends = map[string]diagnosis.Trend{}
	}
	return r
}

// Poll updates the file systems of places, waiting at most statTimeout for the kernel. relieved is true if one that was
// full has free space again.
func (r *FileSystems) Poll(places []Place) (relieved bool) {
	relieved = r.poll(places, statTimeout, time.Now())
	if r.counting.CompareAndSwap(false, true) {
		go r.countShared(places)
	}
	r.save()
	return relieved
}

func (r *FileSystems) poll(places []Place, timeout time.Duration, now time.Time) (relieved bool) {
	answered := make(chan struct{}, len(places))
	r.mu.Lock()
	wanted := make(map[Place]bool, len(places))
	for _, p := range places {
		wanted[p] = true
	}
	maps.DeleteFunc(r.known, func(p Place, _ pathUsage) bool { return !wanted[p] })
	maps.DeleteFunc(r.polled, func(p Place, _ time.Time) bool { return !wanted[p] })
	maps.DeleteFunc(r.shared, func(p Place, _ sharing) bool { return !wanted[p] })
	waits := 0
	for _, p := range places {
		if last, asked := r.polled[p]; r.pending[p] || asked && p.Idle && now.Sub(last) < idlePollInterval {
			continue
		}
		r.pending[p], r.polled[p] = true, now
		waits++
		go func() {
			f, err := statUsage(p.Path)
			if err == nil && p.Storage {
				err = volume.CheckMounted(p.Path)
			}
			r.mu.Lock()
			delete(r.pending, p)
			if delete(r.known, p); err == nil {
				r.known[p] = f
			}
			r.mu.Unlock()
			answered <- struct{}{}
		}()
	}
	r.mu.Unlock()
	late := time.After(timeout)
	for ; waits > 0; waits-- {
		select {
		case <-answered:
		case <-late:
			waits = 1
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, s := range r.shared {
		if f := r.known[p]; f.reflink {
			f.shared = s.bytes
			r.known[p] = f
		}
	}
	before := r.all
	r.all = mergeByDevice(places, r.known)
	for i := range r.all {
		f := &r.all[i]
		trend := r.trends[f.Path]
		trend.Update(now.Unix(), f)
		r.trends[f.Path] = trend
		relieved = relieved || !f.IsFull() && slices.ContainsFunc(before, func(b hostinfo.FileSystem) bool { return b.Path == f.Path && b.IsFull() })
	}
	return relieved
}

// statUsage queries the file system of a path. It fails for a disk that is a device, which needs no space.
func statUsage(path string) (f pathUsage, err error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return f, fmt.Errorf("inspect %s: %w", path, err)
	}
	dir := path
	switch file.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
	case unix.S_IFREG:
		dir = filepath.Dir(path)
		f.unallocated, f.reflink = uint64(max(0, file.Size-file.Blocks*512)), reflink.Supported(path)
	default:
		return f, fmt.Errorf("%s is not a file", path)
	}
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return f, fmt.Errorf("check the free space in %s: %w", path, err)
	}
	size := uint64(st.Bsize)
	f.device = file.Dev
	f.fs = hostinfo.FileSystem{Path: dir, TotalBytes: st.Blocks * size, FreeBytes: st.Bavail * size, Inodes: st.Files, FreeInodes: st.Ffree}
	return f, nil
}

// FreeBytes returns the space in dir that is available to unprivileged processes.
func FreeBytes(dir string) (uint64, error) {
	f, err := statUsage(dir)
	return f.fs.FreeBytes, err
}

// mergeByDevice merges the places on each file system. Its figures come from the first place that is not idle, if there
// is one.
func mergeByDevice(places []Place, known map[Place]pathUsage) (all []hostinfo.FileSystem) {
	at, old := map[uint64]int{}, map[uint64]bool{}
	for _, p := range places {
		f, ok := known[p]
		if !ok {
			continue
		}
		i, ok := at[f.device]
		if !ok {
			i = len(all)
			at[f.device], old[f.device] = i, p.Idle
			all = append(all, f.fs)
		}
		if old[f.device] && !p.Idle {
			old[f.device] = false
			all[i].TotalBytes, all[i].FreeBytes, all[i].Inodes, all[i].FreeInodes = f.fs.TotalBytes, f.fs.FreeBytes, f.fs.Inodes, f.fs.FreeInodes
		}
		// Places with the same Use are adjacent.
		if n := len(all[i].For); n == 0 || all[i].For[n-1] != p.Use {
			all[i].For = append(all[i].For, p.Use)
		}
		all[i].PromisedBytes += f.unallocated + f.shared
		all[i].SharedBytes += f.shared
	}
	return all
}

// Info returns the file systems as of the last poll.
func (r *FileSystems) Info() []hostinfo.FileSystem {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.all)
}

// save stores the trends periodically. An error is harmless: the next daemon rebuilds them.
func (r *FileSystems) save() {
	r.mu.Lock()
	if time.Since(r.saved) < trendsSaveInterval {
		r.mu.Unlock()
		return
	}
	r.saved = time.Now()
	b, err := json.Marshal(r.trends)
	r.mu.Unlock()
	if err == nil {
		_ = durable.Rewrite(r.file, b, 0o600)
	}
}

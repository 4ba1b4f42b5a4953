package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// hostIdentity distinguishes this host's processes from those of another cluster member on the same machine.
type hostIdentity struct {
	host string // its name in the cluster
	dir  string // holds the files of new processes
	pki  string // its certificates, inside the state directory, which no two hosts share
	// guests holds one directory of disks per guest.
	guests string
}

// adopt attaches to the live processes that an earlier daemon of this host started, even if that daemon had another
// run_dir or another path to it. The process table decides which are alive; the files of the others are removed.
func adopt(ctx context.Context, argv []string, h hostIdentity, log *zap.Logger, events func(guest string) func(any)) ([]*Process, error) {
	files, err := filepath.Glob(filepath.Join(h.dir, "*"+configSuffix))
	if err != nil {
		return nil, err
	}
	pids, err := processesByConfig()
	if err != nil {
		return nil, err
	}
	var paths []string
	lives := map[string]bool{} // by file name, which is unique to a process
	for f := range pids {
		owned, err := h.owns(f, pids[f])
		if err != nil {
			return nil, fmt.Errorf("identify process %d: %w", pids[f], err)
		}
		if owned {
			paths = append(paths, f)
			lives[filepath.Base(f)] = true
		}
	}
	for _, f := range files {
		if !lives[filepath.Base(f)] {
			paths = append(paths, f)
		}
	}
	var found []*Process
	for _, f := range paths {
		guest, incarnation, ok := parseBase(strings.TrimSuffix(filepath.Base(f), configSuffix))
		if !ok {
			log.Warn("a file belongs to no process", zap.String("file", f))
			continue
		}
		processID := raftstate.ProcessID{Host: h.host, Incarnation: incarnation}
		c := h.startupConfig(f)
		p := newProcess(argv, ipc.ProcessConfig{Guest: guest, ProcessID: processID, Spec: c.Spec, Resumes: c.Resumes, Journal: disks.Journal(filepath.Join(h.guests, guest))}, f, log, events(guest))
		pid, ok := pids[f]
		err := errExited
		if ok {
			err = p.watch(pid)
		}
		if errors.Is(err, errExited) {
			p.removeFiles()
			continue
		}
		if err != nil {
			// It may be alive and hold the guest's disks. Treating it as dead would misinform the cluster.
			return nil, fmt.Errorf("check whether process %d of guest %s is alive: %w", pid, guest, err)
		}
		p.log.Info("process found", zap.Int("pid", pid))
		// An earlier daemon may have died during an injected hang.
		if err := p.proc.Signal(unix.SIGCONT); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return nil, fmt.Errorf("resume process %d of guest %s: %w", pid, guest, err)
		}
		go p.connectLoop(ctx)
		found = append(found, p)
	}
	h.recordExits(found)
	return found, nil
}

// recordExits records an exit for each guest without a live process. One may have been killed while no daemon was
// running.
func (h hostIdentity) recordExits(living []*Process) {
	now := time.Now()
	guests, _ := os.ReadDir(h.guests) // a new host has none
	for _, g := range guests {
		if !slices.ContainsFunc(living, func(p *Process) bool { return p.Guest == g.Name() }) {
			go recordExit(filepath.Join(h.guests, g.Name()), now) // the directory may be a mount point that hangs
		}
	}
}

// owns reports whether the live process with that configuration file belongs to this host. The file itself may be gone.
func (h hostIdentity) owns(file string, pid int) (bool, error) {
	if filepath.Dir(file) == filepath.Clean(h.dir) || sameFile(filepath.Dir(file), h.dir) {
		return true, nil
	}
	b, err := h.readConfig(file)
	if err != nil {
		return false, err
	}
	if b == nil {
		return h.hasDisks(file, pid)
	}
	var c ipc.ProcessConfig
	return json.Unmarshal(b, &c) == nil && c.PKI != "" && sameFile(c.PKI, h.pki), nil
}

// hasDisks reports whether the process has open files in this host's directory of the guest that file is named after.
// This identifies a process whose run_dir was removed.
func (h hostIdentity) hasDisks(file string, pid int) (bool, error) {
	guest, _, ok := parseBase(strings.TrimSuffix(filepath.Base(file), configSuffix))
	if !ok {
		return false, nil
	}
	disks, err := os.ReadDir(filepath.Join(h.guests, guest))
	if err != nil {
		return false, transientError(err)
	}
	fds := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	open, err := os.ReadDir(fds)
	if err != nil {
		return false, transientError(err)
	}
	for _, fd := range open {
		for _, disk := range disks {
			if sameFile(filepath.Join(fds, fd.Name()), filepath.Join(h.guests, guest, disk.Name())) {
				return true, nil
			}
		}
	}
	return false, nil
}

// readConfig reads a process's configuration. It returns nil unless path is a regular file owned by root, this daemon's
// user or the state directory's owner. Any local user can start a process with a data plane's command line, and name a
// pipe, a directory or their own file in it.
func (h hostIdentity) readConfig(path string) ([]byte, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, transientError(err)
	}
	state, err := os.Stat(h.pki)
	if err != nil {
		return nil, transientError(err)
	}
	if writers := []uint32{0, uint32(os.Geteuid()), owner(state)}; !info.Mode().IsRegular() || !slices.Contains(writers, owner(info)) {
		return nil, nil
	}
	b, _, err := hostfile.ReadSmall(path)
	if err != nil {
		return nil, transientError(err)
	}
	return b, nil
}

// transientError returns err if it says nothing about the file, which may then well belong to a process. Otherwise it
// returns nil, because this daemon can't have written the file: it does not exist, or is on a file system that only its
// owner may access.
func transientError(err error) error {
	for _, e := range []error{unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.EIO, unix.EINTR} {
		if errors.Is(err, e) {
			return err
		}
	}
	return nil
}

func owner(i fs.FileInfo) uint32 { return i.Sys().(*syscall.Stat_t).Uid }

func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

// parseBase parses "<guest>-<incarnation>", the base name of a process's files.
func parseBase(base string) (guest string, i raftstate.Incarnation, ok bool) {
	n := len(base) - 16
	if n < 2 || base[n-1] != '-' || !raftstate.ValidGuestName(base[:n-1]) {
		return "", 0, false
	}
	v, err := strconv.ParseUint(base[n:], 16, 64)
	return base[:n-1], raftstate.Incarnation(v), err == nil && v != 0
}

// processesByConfig finds data-plane processes by their command line: "... dataplane --config FILE".
func processesByConfig() (map[string]int, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("look for running processes: %w", err)
	}
	found := map[string]int{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		b, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
			continue // it has just exited
		}
		if err != nil {
			return nil, fmt.Errorf("look for running processes: %w", err)
		}
		args := strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
		if n := len(args); n >= 3 && args[n-3] == "dataplane" && args[n-2] == "--config" {
			found[args[n-1]] = pid
		}
	}
	return found, nil
}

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

// home is what tells this host's processes from those of another host on the same machine.
type home struct {
	host string // its name in the cluster
	dir  string // where new processes have their files
	pki  string // its certificates: part of the state directory, which no two hosts share
	// guests has a directory with the disks of each guest.
	guests string
}

// adopt takes up the processes that an earlier daemon of this host has started and that still live, also where it had another
// run_dir, or called it by another name. The process table decides who lives; files of the others are removed.
func adopt(ctx context.Context, program []string, h home, log *zap.Logger, events func(guest string) func(any)) ([]*Process, error) {
	files, err := filepath.Glob(filepath.Join(h.dir, "*"+configSuffix))
	if err != nil {
		return nil, err
	}
	pids, err := processesByConfig()
	if err != nil {
		return nil, err
	}
	var paths []string
	lives := map[string]bool{} // by the name of the file, which no other process ever has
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
		c := h.started(f)
		p := newProcess(program, ipc.ProcessConfig{Guest: guest, ProcessID: processID, Spec: c.Spec, Resumes: c.Resumes, Journal: disks.Journal(filepath.Join(h.guests, guest))}, f, log, events(guest))
		pid, ok := pids[f]
		err := errEnded
		if ok {
			err = p.watch(pid)
		}
		if errors.Is(err, errEnded) {
			p.tidy()
			continue
		}
		if err != nil {
			// It may live, with the guest's disks in its hands. Who took it for gone would say so to the cluster.
			return nil, fmt.Errorf("check whether process %d of guest %s is alive: %w", pid, guest, err)
		}
		p.log.Info("process found", zap.Int("pid", pid))
		// An earlier daemon may have died while it had the process hang by an operator's order.
		if err := p.proc.Signal(unix.SIGCONT); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return nil, fmt.Errorf("resume process %d of guest %s: %w", pid, guest, err)
		}
		go p.converse(ctx)
		found = append(found, p)
	}
	h.noteExits(found)
	return found, nil
}

// noteExits records that the guests without a process have none now. One may have been killed while no daemon was watching.
func (h home) noteExits(living []*Process) {
	now := time.Now()
	guests, _ := os.ReadDir(h.guests) // a new host has none
	for _, g := range guests {
		if !slices.ContainsFunc(living, func(p *Process) bool { return p.Guest == g.Name() }) {
			go noteExit(filepath.Join(h.guests, g.Name()), now) // the directory may be a mount point that hangs
		}
	}
}

// owns says whether a living process with that configuration file is this host's. The file itself may be lost.
func (h home) owns(file string, pid int) (bool, error) {
	if filepath.Dir(file) == filepath.Clean(h.dir) || sameFile(filepath.Dir(file), h.dir) {
		return true, nil
	}
	b, err := h.readOwn(file)
	if err != nil {
		return false, err
	}
	if b == nil {
		return h.hasDisks(file, pid)
	}
	var c ipc.ProcessConfig
	return json.Unmarshal(b, &c) == nil && c.PKI != "" && sameFile(c.PKI, h.pki), nil
}

// hasDisks says whether a process has files open that belong to this host's copy of the guest for which its own is named. That tells whose
// it is where its run_dir has been removed.
func (h home) hasDisks(file string, pid int) (bool, error) {
	guest, _, ok := parseBase(strings.TrimSuffix(filepath.Base(file), configSuffix))
	if !ok {
		return false, nil
	}
	disks, err := os.ReadDir(filepath.Join(h.guests, guest))
	if err != nil {
		return false, shortage(err)
	}
	fds := filepath.Join("/proc", strconv.Itoa(pid), "fd")
	open, err := os.ReadDir(fds)
	if err != nil {
		return false, shortage(err)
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

// readOwn reads a process's configuration, which a daemon has written as root or as the state directory's owner; nil: it is something
// else. Anybody on this machine can start a program with a data plane's command line, and name there what he likes: a pipe, a directory,
// a file of his own.
func (h home) readOwn(path string) ([]byte, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, shortage(err)
	}
	state, err := os.Stat(h.pki)
	if err != nil {
		return nil, shortage(err)
	}
	if writers := []uint32{0, uint32(os.Geteuid()), owner(state)}; !info.Mode().IsRegular() || !slices.Contains(writers, owner(info)) {
		return nil, nil
	}
	b, _, err := hostfile.ReadSmall(path)
	if err != nil {
		return nil, shortage(err)
	}
	return b, nil
}

// shortage is err where it tells nothing of the file, which may well be a process's. All others say that it is none that this daemon could
// have written: it is not there, or on a file system that only its owner may look at.
func shortage(err error) error {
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

// parseBase reads "<guest>-<incarnation>", the name of a process's files.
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
			continue // it has just ended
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

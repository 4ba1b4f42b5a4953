package dataplane

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/dataplane/confine"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// How a confined process gets the resources that it needs later:
//
//   - disk markers: it may create files in the guest's directory, replace its own, and sync the directory;
//   - a suspended guest's memory image: it creates that in the same directory;
//   - a renewed certificate: the daemon copies the host's files that the process needs to a separate directory, which
//     the process can read;
//   - a dump file: the daemon opens it (ipc.Message.File);
//   - a CD-ROM medium: the daemon opens it (ipc.CommandMedium);
//   - a hot-plugged disk or tap: the daemon opens it (ipc.CommandPlug);
//   - the connection for a screen request: the daemon creates it (ipc.CommandScreen);
//   - the event log: the event writer holds it, and the daemon replaces a dead writer (ipc.CommandEventWriter);
//   - the sockets of a new swtpm: the TPM launcher starts it and sends them;
//   - connections to the peer: TCP sockets are allowed.
//
// The kernel, initrd and firmware are read once at startup. Disks, journal, console log, taps, /dev/kvm and sockets
// stay open.

// errConfine means that the required confinement is not available.
var errConfine = errors.New("confine the process")

// enterSandbox confines this process, and returns a description of the sandbox and its gaps.
func enterSandbox(cfg ipc.ProcessConfig, log *zap.Logger) (string, []ipc.SandboxGap, error) {
	c := cfg.Confine
	if c.Off() {
		return ipc.ConfineOff, nil, nil
	}
	o := confine.Options{User: c.User, Root: c.Root, Without: c.Why, Kill: c.Strict}
	if c.Group != 0 {
		o.Groups = []int{int(c.Group)}
	}
	for _, dir := range diskDirs(cfg) {
		o.Dirs = append(o.Dirs, confine.Dir{Path: dir, Writable: true})
	}
	if cfg.PKI != "" {
		o.Dirs = append(o.Dirs, confine.Dir{Path: cfg.PKI})
	}
	if c.User != 0 {
		if err := grantMarkerAccess(cfg, int(c.User)); err != nil {
			// The user does not exist on this host, or in its user namespace.
			o.User, o.Groups, o.WithoutUser = 0, nil, err.Error()
		}
	}
	log.Info("confining the process") // logging the local time loads the time zone file while it is readable
	r, err := confine.Apply(o)
	if err != nil {
		return "", nil, fmt.Errorf("%w: %w", errConfine, err)
	}
	if err := r.Err(); err != nil {
		if gaps := r.Except(c.Without).Gaps(); gaps != "" && c.Mode == ipc.ConfineRequired {
			return "", nil, fmt.Errorf("%w: dataplane.confine is \"required\", and this machine can't do it: %s", errConfine, gaps)
		}
		log.Warn("the process is confined as far as this machine can", zap.String("missing", r.Gaps()))
		var gaps []ipc.SandboxGap
		for _, l := range r.Missing {
			gaps = append(gaps, ipc.SandboxGap{Measure: string(l.Measure), Cgo: l.Cgo})
		}
		return ipc.PartialConfinementPrefix + r.Gaps(), gaps, nil
	}
	log.Info("the process is confined", zap.Uint32("user", c.User))
	return "full", nil, nil
}

// diskDirs returns the directories that hold disk markers and a suspended guest's memory image.
func diskDirs(cfg ipc.ProcessConfig) (dirs []string) {
	if cfg.Journal != "" {
		dirs = append(dirs, guestDir(cfg))
	}
	for _, disk := range cfg.Disks {
		dirs = append(dirs, filepath.Dir(disk))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// grantMarkerAccess lets the process's user create and replace disk markers. Disks, journal and console log stay owned
// by root: the process has them open, and the sticky bit keeps it from replacing them.
func grantMarkerAccess(cfg ipc.ProcessConfig, user int) error {
	for _, dir := range diskDirs(cfg) {
		if err := os.Chown(dir, 0, user); err != nil {
			return fmt.Errorf("give the guest's directory to its group: %w", err)
		}
		if err := os.Chmod(dir, 0o770|fs.ModeSticky); err != nil {
			return fmt.Errorf("let the guest's group write in its directory: %w", err)
		}
		entries, err := os.ReadDir(dir)
		if err != nil {
			return fmt.Errorf("look for disk markers: %w", err)
		}
		for _, e := range entries {
			// Include temporary markers that a crash has left behind.
			if !strings.Contains(e.Name(), diskstate.Suffix) {
				continue
			}
			if err := os.Lchown(filepath.Join(dir, e.Name()), user, user); err != nil {
				return fmt.Errorf("change the owner of a disk marker: %w", err)
			}
		}
	}
	return nil
}

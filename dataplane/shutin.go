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

// What a process opens later, and how it can:
//
//   - the marks beside its disks are replaced, and their directory synced: the guest's directory is there, and the
//     process may make files in it, and replace its own;
//   - the image of a suspended guest's memory: it makes that there too;
//   - a certificate that was renewed: the daemon keeps a copy of what a process needs of the host's in a directory of
//     its own, which is there, for reading;
//   - the file of a dump: the daemon opens it (ipc.Message.File);
//   - the medium in the guest's drive: the daemon opens the file (ipc.OrderMedium);
//   - a disk or a tap that is plugged in: the daemon opens it (ipc.OrderPlug);
//   - the connection for an answer about its screen: the daemon makes it (ipc.OrderScreen);
//   - the event log: the event writer has it, and the daemon starts another after its death (ipc.OrderEventWriter);
//   - the sockets of another swtpm: its TPM launcher starts it, and sends them;
//   - connections to the peer: TCP sockets are allowed.
//
// Kernel, initial RAM disk and firmware are read once, at the start; disks, journal, console log, taps, /dev/kvm and
// sockets stay open.

// errConfine says that the confinement that is required can't be had.
var errConfine = errors.New("confine the process")

// shutIn confines this process, and says how in words.
func shutIn(cfg ipc.ProcessConfig, log *zap.Logger) (string, []ipc.SandboxGap, error) {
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
		if err := handOver(cfg, int(c.User)); err != nil {
			// A user that this host, or the user namespace that it is in, does not have.
			o.User, o.Groups, o.WithoutUser = 0, nil, err.Error()
		}
	}
	log.Info("shutting in") // with its local time, whose zone is read from a file once
	r, err := confine.Apply(o)
	if err != nil {
		return "", nil, fmt.Errorf("%w: %w", errConfine, err)
	}
	if err := r.Err(); err != nil {
		if gaps := r.But(c.Without).Gaps(); gaps != "" && c.Mode == ipc.ConfineRequired {
			return "", nil, fmt.Errorf("%w: dataplane.confine is \"required\", and this machine can't do it: %s", errConfine, gaps)
		}
		log.Warn("the process is confined as far as this machine can", zap.String("missing", r.Gaps()))
		var gaps []ipc.SandboxGap
		for _, l := range r.Missing {
			gaps = append(gaps, ipc.SandboxGap{Measure: string(l.Measure), Cgo: l.Cgo})
		}
		return ipc.ConfinedInPart + r.Gaps(), gaps, nil
	}
	log.Info("the process is confined", zap.Uint32("user", c.User))
	return "full", nil, nil
}

// diskDirs are the directories in which marks lie, and the image of a suspended guest.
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

// handOver lets the process's own user make and replace marks. Disks, journal and console log stay root's: the process
// has them open, and the directory is such (sticky) that it can't put others in their place.
func handOver(cfg ipc.ProcessConfig, user int) error {
	for _, dir := range diskDirs(cfg) {
		if err := os.Chown(dir, 0, user); err != nil {
			return fmt.Errorf("give the guest's directory to its group: %w", err)
		}
		if err := os.Chmod(dir, 0o770|fs.ModeSticky); err != nil {
			return fmt.Errorf("let the guest's group write in its directory: %w", err)
		}
		entries, err := os.ReadDir(dir)
		if err != nil {
			return fmt.Errorf("look for marks: %w", err)
		}
		for _, e := range entries {
			// Also temporary ones that a crash has left behind.
			if !strings.Contains(e.Name(), diskstate.Suffix) {
				continue
			}
			if err := os.Lchown(filepath.Join(dir, e.Name()), user, user); err != nil {
				return fmt.Errorf("change the owner of a mark: %w", err)
			}
		}
	}
	return nil
}

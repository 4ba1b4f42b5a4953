package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// processNamespaces are the clone(2) flags for the namespaces in which a confined process starts: a running Go process
// can't move all its threads to new ones. There is no PID namespace. A confined process has no /proc and no system call
// that reaches another process, and host tools can find it under its usual PID.
const processNamespaces = unix.CLONE_NEWNS | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS

// guestUsers is the size of the UID range for guests' processes, with one UID per guest. The UIDs need no accounts. A
// guest's UID is stored as the group of its directory, so it lasts as long as the disks. The first ID of the range is
// the group shared by all guests.
const guestUsers = 1 << 16

// The last IDs of the range are reserved: forkUser for the one drill that a host runs at a time, and those from
// firstPeerUser on for the guests of a site test.
const (
	forkUser      = guestUsers - 1
	firstPeerUser = forkUser - 255
)

// certificates lists the files of pki/ that a process needs, in the order in which they are replaced, so that a reader
// of a new certificate finds its key already in place.
var certificates = []string{pki.RevokedFile, "host.key", "ca.crt", "host.crt"}

const certificateCopyInterval = 5 * time.Second

// confiner provides the users, root directory and certificates of confined processes.
type confiner struct {
	cfg *config.Config
	mu  sync.Mutex
}

// confine completes a process's configuration.
func (c *confiner) confine(p *ipc.ProcessConfig) error {
	mode := c.cfg.DataPlane.Confine
	p.Confine = ipc.Confinement{Mode: mode, Without: c.cfg.DataPlane.Without}
	if p.Confine.Off() {
		return nil
	}
	dir := c.cfg.GuestDir(p.Guest)
	user, err := c.user(dir)
	if err != nil {
		return err
	}
	p.Confine.User, p.Confine.Group, p.Confine.Strict = user, c.cfg.DataPlane.FirstUser, c.cfg.DataPlane.Strict
	if err := c.checkGuestDir(dir); err != nil {
		return err
	}
	if p.Confine.Root, err = c.root(); err != nil {
		return err
	}
	p.PKI = c.certificateDir()
	return c.copyCertificates()
}

// root returns the directory on which a process mounts its sandbox.
func (c *confiner) root() (string, error) {
	dir := filepath.Join(c.cfg.ProcessDir(), "root")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("create the sandbox's root directory: %w", err)
	}
	return dir, nil
}

func (c *confiner) certificateDir() string { return filepath.Join(c.cfg.RunDir, "certificates") }

// user returns the UID of the guest with that directory. If it has none, user allocates and records the first free one.
func (c *confiner) user(dir string) (uint32, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := c.cfg.DataPlane.FirstUser
	ours := func(gid uint32) bool { return gid > first && gid-first < firstPeerUser }
	if gid, err := disks.Group(dir); err != nil {
		return 0, fmt.Errorf("inspect the guest's directory: %w", err)
	} else if ours(gid) {
		return gid, nil
	}
	taken := map[uint32]bool{}
	for _, pattern := range []string{filepath.Join(c.cfg.GuestsDir(), "*"), filepath.Join(c.cfg.StateDir, "deleted", "*")} {
		dirs, err := filepath.Glob(pattern)
		if err != nil {
			return 0, err
		}
		for _, d := range dirs {
			if gid, err := disks.Group(d); err == nil {
				taken[gid] = true
			}
		}
	}
	for user := first + 1; ours(user); user++ {
		if taken[user] {
			continue
		}
		// If this fails, the process can't switch to that user either, and reports it.
		_ = os.Chown(dir, -1, int(user))
		return user, nil
	}
	return 0, fmt.Errorf("no user ID between %d and %d is free for the guest: remove unneeded guests below %s, or set dataplane.first_user to another range",
		first, first+guestUsers-1, filepath.Join(c.cfg.StateDir, "deleted"))
}

// checkGuestDir returns an error if a guest's user has created anything but disk markers and memory images in dir. The
// next process opens or creates files there before it is confined, so a link could lead it to any file of the host.
func (c *confiner) checkGuestDir(dir string) error {
	first := c.cfg.DataPlane.FirstUser
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("inspect the guest's directory: %w", err)
	}
	for _, e := range entries {
		if disks.IsMark(e.Name()) || disks.MemoryTerm(e.Name()) != 0 {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := os.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid >= first && st.Uid-first < guestUsers {
			return fmt.Errorf("%s is owned by user %d, so a guest's process created it unexpectedly; treat the guest as compromised, and inspect the file before you remove it", path, st.Uid)
		}
	}
	return nil
}

// copyCertificates updates the copy of the certificates that confined processes read.
func (c *confiner) copyCertificates() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir, group := c.certificateDir(), int(c.cfg.DataPlane.FirstUser)
	if err := cmp.Or(os.MkdirAll(dir, 0o750), os.Chmod(dir, 0o750)); err != nil { // whatever the umask
		return fmt.Errorf("create the directory of the processes' certificates: %w", err)
	}
	_ = os.Chown(dir, -1, group) // without such groups, the processes keep running as this user
	for _, name := range certificates {
		b, err := os.ReadFile(filepath.Join(c.cfg.PKIDir(), name))
		if name == pki.RevokedFile && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("copy a certificate for the processes: %w", err)
		}
		to := filepath.Join(dir, name)
		if have, err := os.ReadFile(to); err == nil && bytes.Equal(have, b) {
			continue
		}
		if err := writeForGroup(to, b, group); err != nil {
			return fmt.Errorf("copy a certificate for the processes: %w", err)
		}
	}
	return nil
}

func writeForGroup(path string, b []byte, group int) error {
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o640), renameio.IgnoreUmask())
	if err != nil {
		return err
	}
	defer func() { _ = f.Cleanup() }() // a no-op after the rename
	_ = f.Chown(-1, group)
	if _, err := f.Write(b); err != nil {
		return err
	}
	return f.CloseAtomicallyReplace()
}

// refreshCertificates periodically copies renewed certificates for the processes, until ctx ends.
func (c *confiner) refreshCertificates(ctx context.Context, log *zap.Logger) {
	t := time.NewTicker(certificateCopyInterval)
	defer t.Stop()
	var lastError string
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if _, err := os.Stat(c.certificateDir()); err != nil {
			continue // no process reads it
		}
		text := ""
		if err := c.copyCertificates(); err != nil {
			text = err.Error()
		}
		if text != "" && text != lastError {
			log.Error("processes keep their current certificates", zap.String("reason", text))
		}
		lastError = text
	}
}

package nbdexport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// programGrace is how long the backup program has to exit after SIGTERM.
const programGrace = 10 * time.Second

// Options configures the export of a guest's disks.
type Options struct {
	Guest string
	Point string // the ID of a restore point; empty for the current disks
	// Dir is the absolute path of the directory for the sockets and the change lists. It is emptied before and after
	// the export.
	Dir string
	// Since is a checksum file or a backup image to compare the disks with. Sums is where their checksums are saved
	// once Program has succeeded. If both are empty, no changes are reported.
	Since, Sums string
	Keys        encryption.Keys // for Since
	// Program runs while the disks are served. If it is empty, they are served until the context is done.
	Program        []string
	Stdout, Stderr io.Writer
}

// Served is a disk that is ready for clients.
type Served struct {
	Disk      string `json:"disk"`
	SizeBytes int64  `json:"size_bytes"`
	Socket    string `json:"socket"`
	// Changes is the path of a file with the offset and length of one changed range per line. ChangedBytes is their
	// total length.
	Changes      string `json:"changes,omitempty"`
	ChangedBytes int64  `json:"changed_bytes,omitempty"`
}

// Export is a prepared or running export.
type Export struct {
	o     Options
	lock  *os.File // of o.Dir
	since earlier  // nil if there is nothing to compare with
	sums  *newSums // nil if checksums are not saved
}

// Prepare checks for anything that would make an export fail, before the guest's replica does any work for it. The
// caller must call Close.
func Prepare(o Options) (_ *Export, err error) {
	e := &Export{o: o}
	defer func() {
		if err != nil {
			e.Close()
		}
	}()
	if err := findTools(); err != nil {
		return nil, err
	}
	if len(o.Program) > 0 {
		if _, err := exec.LookPath(o.Program[0]); err != nil {
			return nil, fmt.Errorf("find the backup program: %w", err)
		}
	}
	if err := e.lockDir(); err != nil {
		return nil, err
	}
	if o.Since != "" {
		since, err := openEarlier(o.Since, o.Guest, o.Keys)
		if err != nil {
			return nil, fmt.Errorf("compare with %s: %w", textfmt.Shell(o.Since), err)
		}
		e.since = since
	}
	if o.Sums != "" {
		if e.sums, err = createSums(o.Sums); err != nil {
			return nil, fmt.Errorf("save the checksums in %s: %w", textfmt.Shell(o.Sums), err)
		}
	}
	return e, nil
}

// lockDir locks, empties and restricts the directory. Anyone who can open a socket in it can read a whole disk.
func (e *Export) lockDir() error {
	if err := os.MkdirAll(e.o.Dir, 0o700); err != nil {
		return fmt.Errorf("create the socket directory: %w", err)
	}
	dir, err := os.Open(e.o.Dir)
	if err != nil {
		return err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if dir.Close(); e.o.Point != "" {
			return fmt.Errorf("the restore point is already being exported in %s", e.o.Dir)
		}
		return fmt.Errorf("the guest's disks are already being exported: stop the export with `pollux guest export %s --stop`", textfmt.Shell(e.o.Guest))
	}
	e.lock = dir
	return cmp.Or(dir.Chmod(0o700), e.emptyDir())
}

func (e *Export) emptyDir() error {
	all, err := os.ReadDir(e.o.Dir)
	for _, f := range all {
		err = cmp.Or(err, os.RemoveAll(filepath.Join(e.o.Dir, f.Name())))
	}
	return err
}

// Close removes the sockets, the change lists, and checksums that were not saved.
func (e *Export) Close() {
	if e.since != nil {
		e.since.Close()
	}
	if e.sums != nil {
		_ = e.sums.file.Cleanup() // at worst, an unused hidden file remains
	}
	if e.lock != nil {
		_ = e.emptyDir() // the next export empties it too
		// A child process shares the lock between fork and exec.
		_ = unix.Flock(int(e.lock.Fd()), unix.LOCK_UN)
		e.lock.Close()
	}
}

// Serve serves a snapshot until the backup program exits or, if there is none, until ctx is done. It calls ready when
// clients can connect.
func (e *Export) Serve(ctx context.Context, m Snapshot, ready func([]Served)) error {
	alive, end := context.WithCancelCause(ctx)
	// The servers must outlive the program: restic, for one, takes the end of a pipe for the end of the disk.
	serving, shut := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer func() { end(nil); shut(); running.Wait() }()
	running.Go(func() {
		select {
		case <-m.Done:
			end(m.Err())
		case <-alive.Done():
		}
	})
	root, unmounted, err := mount(m.Disks, serving.Done())
	if err != nil {
		return err
	}
	defer root.Close()
	running.Go(unmounted)
	var all []Served
	for _, d := range m.Disks {
		s := Served{Disk: d.Name, SizeBytes: d.Size, Socket: filepath.Join(e.o.Dir, d.Name+".nbd")}
		overlay, err := e.compare(alive, d, &s)
		if err == nil {
			running.Go(func() {
				end(cmp.Or(serveDisk(serving, root, d.Name, overlay, s.Socket), errors.New("qemu-nbd was terminated")))
			})
			err = awaitServer(alive, s.Socket)
		}
		if err != nil {
			return fmt.Errorf("export %s: %w", d.Name, cmp.Or(context.Cause(alive), err))
		}
		all = append(all, s)
	}
	ready(all)
	if len(e.o.Program) == 0 {
		if <-alive.Done(); ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("the export stopped: %w", context.Cause(alive))
	}
	return e.runProgram(alive, all)
}

// compare lists a disk's changes, if they or its checksums were requested. overlay is the image that holds their
// bitmap.
func (e *Export) compare(ctx context.Context, d Disk, s *Served) (overlay string, err error) {
	if e.since == nil && e.sums == nil {
		return "", nil
	}
	old := noChecksums
	if e.since != nil {
		if old, err = e.since.sums(d.Name); err != nil {
			return "", fmt.Errorf("read the previous checksums: %w", err)
		}
	}
	now := io.Discard
	if e.sums != nil {
		if now, err = e.sums.Create(d.Name); err != nil {
			return "", err
		}
	}
	changed, err := changedRanges(ctx, d, old, now)
	if err != nil {
		return "", err
	}
	var list bytes.Buffer
	for _, r := range changed {
		fmt.Fprintln(&list, r.Offset, r.Bytes)
		s.ChangedBytes += r.Bytes
	}
	s.Changes = filepath.Join(e.o.Dir, d.Name+".changed")
	if err := os.WriteFile(s.Changes, list.Bytes(), 0o600); err != nil {
		return "", err
	}
	return makeOverlay(ctx, e.o.Dir, d, changed)
}

// runProgram runs the backup program until it exits or ctx is done, and saves the checksums if it succeeds.
func (e *Export) runProgram(ctx context.Context, all []Served) error {
	var names []string
	for _, s := range all {
		names = append(names, s.Disk)
	}
	cmd := exec.CommandContext(ctx, e.o.Program[0], e.o.Program[1:]...)
	cmd.Env = append(os.Environ(), "POLLUX_GUEST="+e.o.Guest, "POLLUX_EXPORT="+e.o.Dir, "POLLUX_DISKS="+strings.Join(names, " "))
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = e.o.Stdout, e.o.Stderr, programGrace
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGTERM) }
	err := runChild(cmd)
	switch {
	case ctx.Err() != nil:
		if cmd.Process != nil {
			_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // a shell's children may outlive it
		}
		return fmt.Errorf("the export stopped before the backup program finished, so the backup is incomplete: %w", context.Cause(ctx))
	case err != nil:
		return fmt.Errorf("the backup program %s failed: %w", textfmt.Shell(e.o.Program[0]), err)
	case e.sums != nil:
		if err := e.sums.keep(); err != nil {
			return fmt.Errorf("the backup succeeded, but its checksums were not saved in %s: %w", textfmt.Shell(e.o.Sums), err)
		}
	}
	return nil
}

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

// programGrace is how long a program has to end by itself, once it was told to.
const programGrace = 10 * time.Second

// Options say how a guest's disks are offered.
type Options struct {
	Guest string
	Point string // the ID of a restore point; "": the present disks
	// Dir gets the sockets and the lists. It is an absolute path, and is emptied before and afterwards.
	Dir string
	// Since is a file of sums, or an image of a backup, with which the disks are compared. Sums is where theirs go once Program has succeeded. With
	// neither, nothing is said of changes.
	Since, Sums string
	Keys        encryption.Keys // for Since
	// Program is run while the disks are served; empty: they are served until the context ends.
	Program        []string
	Stdout, Stderr io.Writer
}

// Served is a disk that can be read now.
type Served struct {
	Disk      string `json:"disk"`
	SizeBytes int64  `json:"size_bytes"`
	Socket    string `json:"socket"`
	// Changes is a file with a line for each range that has changed: its offset and its length. ChangedBytes are those of all.
	Changes      string `json:"changes,omitempty"`
	ChangedBytes int64  `json:"changed_bytes,omitempty"`
}

// Export is one that is prepared, or under way.
type Export struct {
	o     Options
	lock  *os.File // of o.Dir
	since earlier  // nil: there is none
	sums  *newSums // nil: none are wanted
}

// Prepare finds out what would make an export fail, before the guest's replica has any work with it. Close has to follow.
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
	if err := e.takeDir(); err != nil {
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

// takeDir makes the directory this export's. Whoever can open a socket there reads all of a disk.
func (e *Export) takeDir() error {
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

// Close removes the sockets, the lists, and sums that were not kept.
func (e *Export) Close() {
	if e.since != nil {
		e.since.Close()
	}
	if e.sums != nil {
		_ = e.sums.file.Cleanup() // what is left is a hidden file that nothing reads
	}
	if e.lock != nil {
		_ = e.emptyDir() // the next export does, too
		// A child process shares the lock between fork and exec.
		_ = unix.Flock(int(e.lock.Fd()), unix.LOCK_UN)
		e.lock.Close()
	}
}

// Serve serves a moment until the program has ended, or without one until ctx has. ready is called when clients may come.
func (e *Export) Serve(ctx context.Context, m Moment, ready func([]Served)) error {
	alive, end := context.WithCancelCause(ctx)
	// Servers outlast the program: restic, for one, takes a pipe that ends for the end of the disk.
	serving, shut := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	defer func() { end(nil); shut(); running.Wait() }()
	running.Go(func() {
		select {
		case <-m.Over:
			end(m.Why())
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

// compare reads a disk if changes are asked for, and lists them. overlay is the image with their bitmap.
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

// runProgram runs the backup program while ctx lasts, and keeps the sums if it succeeds.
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
			_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // what a shell has started may outlive it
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

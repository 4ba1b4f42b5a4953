package library

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/judge/images"
	"github.com/pollux-ha/pollux/internal/base/durable"
	"github.com/pollux-ha/pollux/internal/base/plain"
	"github.com/pollux-ha/pollux/internal/base/throttle"
)

const (
	// importPrefix begins the names of work directories. No guest's name does.
	importPrefix = ".import-"
	// planTime allows for a large compressed image, whose size is known only after it has been read.
	planTime     = 5 * time.Minute
	reserveEvery = 250 * time.Millisecond
)

// Import converts one image into the disks of a new guest on this host.
type Import struct {
	l     *Library
	image images.Image
	guest string
	job   images.ImportJob
}

// NewImport checks that this host can import an image as a guest. It changes nothing.
func (l *Library) NewImport(name, guest string, o images.ImportOptions) (*Import, error) {
	i, err := l.Find(name)
	if err != nil {
		return nil, refuse("%w", err)
	}
	if i.Kind == images.ISO {
		return nil, refuse("%s is an ISO image: create a guest with it in the CD-ROM drive", name)
	}
	if present, _, _ := l.has(i); !present {
		return nil, refuse("%s is not on %s: import it at the host that it was uploaded to (%s)", name, l.p.Config.Name, cmp.Or(plain.Some(i.Hosts, 4), "no copy is left"))
	}
	if !l.cleaned.Load() {
		return nil, refuse("the daemon of %s is still starting: try again", l.p.Config.Name)
	}
	m := &Import{l, i, guest, images.ImportJob{Options: o, Kind: i.Kind, Bridges: l.p.Config.Bridges}}
	if o.VirtioWin != "" {
		if m.job.DriverFile, err = l.Path(o.VirtioWin); err != nil {
			return nil, refuse("%w. Upload the driver ISO to this host", err)
		}
	}
	if _, err := os.Lstat(m.staging()); err == nil {
		return nil, refuse("an import of %s is already running", guest)
	}
	if left, _ := os.ReadDir(l.p.Config.GuestDir(guest)); len(left) > 0 { // a missing directory is the normal case
		return nil, refuse("%s is not empty: choose another name, or move it away", l.p.Config.GuestDir(guest))
	}
	return m, l.store.Fits(0)
}

// staging is where the disks are written: beside the guest's directory, which may be on another file system than the library.
func (m *Import) staging() string {
	return filepath.Join(m.l.p.Config.GuestsDir(), importPrefix+m.guest)
}

// Plan reads the image's headers and description.
func (m *Import) Plan(ctx context.Context) (*images.ImportPlan, error) {
	ctx, cancel := context.WithTimeout(ctx, planTime)
	defer cancel()
	return m.run(ctx, "", func(images.ImportReport) {})
}

// Convert writes the disks, moves them to the guest's directory and calls create. Unless keep then says otherwise, an error removes them.
func (m *Import) Convert(ctx context.Context, progress func(images.ImportReport), create func(*images.ImportPlan) (keep bool, err error)) error {
	if err := os.Mkdir(m.staging(), 0o700); errors.Is(err, fs.ErrExist) {
		return refuse("an import of %s is already running", m.guest)
	} else if err != nil {
		return err
	}
	defer m.l.remove(m.staging())
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for more := true; more; more = throttle.Sleep(ctx, reserveEvery) {
			if err := m.l.store.Fits(0); err != nil {
				cancel(err)
			}
		}
	}()
	disks, dir := filepath.Join(m.staging(), "disks"), m.l.p.Config.GuestDir(m.guest)
	plan, err := m.run(ctx, disks, progress)
	if err != nil {
		return err
	}
	if _, exists := m.l.p.Node.Guest(m.guest); exists {
		return refuse("a guest %s was created meanwhile", m.guest)
	}
	_ = syscall.Rmdir(dir) // only if it is empty; otherwise the rename fails
	if err := durable.Rename(disks, dir); err != nil {
		return err
	}
	keep, err := create(plan)
	if _, exists := m.l.p.Node.Guest(m.guest); err != nil && !keep && !exists {
		m.l.remove(dir)
	}
	return err
}

// run starts the importer, which gets a hard link to the image in a directory of its own. So it sees the image's name and no neighboring
// files, and the image can be deleted meanwhile.
func (m *Import) run(ctx context.Context, target string, progress func(images.ImportReport)) (*images.ImportPlan, error) {
	dir, err := os.MkdirTemp(m.l.p.Config.LibraryDir(), importPrefix)
	if err != nil {
		return nil, err
	}
	defer m.l.remove(dir)
	job := m.job
	job.File, job.Target = filepath.Join(dir, m.image.Name), target
	input, err := json.Marshal(job)
	if err = cmp.Or(err, os.Link(m.l.store.Path(m.image.SHA256), job.File)); err != nil {
		return nil, err
	}
	program := slices.Clone(m.l.p.Config.Program)
	if len(program) == 0 {
		program = []string{"/proc/self/exe"} // this very version, also after an upgrade
	}
	cmd := exec.CommandContext(ctx, program[0], append(program[1:], images.ImportCommand)...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(input), &stderr, time.Second
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	runtime.LockOSThread() // the signal is sent when this thread ends
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the importer: %w", err)
	}
	var last images.ImportReport
	for lines := json.NewDecoder(stdout); lines.Decode(&last) == nil; {
		progress(last)
	}
	switch err := cmd.Wait(); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case last.Error != "":
		return nil, refuse("%s", strings.ReplaceAll(last.Error, dir+"/", ""))
	case err != nil || last.Plan == nil:
		return nil, fmt.Errorf("the importer ended without a result (%s): %s", cmd.ProcessState, plain.Short(stderr.String(), 300))
	}
	return last.Plan, nil
}

func (l *Library) remove(dir string) {
	if err := os.RemoveAll(dir); err != nil {
		l.p.Log.Warn("remove the files of an import", zap.Error(err))
	}
}

// removeAbandoned deletes the work directories that an earlier daemon has left.
func (l *Library) removeAbandoned() {
	defer l.cleaned.Store(true)
	for _, parent := range []string{l.p.Config.LibraryDir(), l.p.Config.GuestsDir()} {
		entries, _ := os.ReadDir(parent) // a new host has none
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), importPrefix) {
				l.remove(filepath.Join(parent, e.Name()))
			}
		}
	}
}

package library

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// importPrefix begins the names of work directories. No guest's name does.
	importPrefix = ".import-"
	// planTimeout allows for a large compressed image, whose size is known only after it has been read.
	planTimeout        = 5 * time.Minute
	spaceCheckInterval = 250 * time.Millisecond
	// maxReport limits a line of the importer's output.
	maxReport = 4 << 20
)

// Import converts one image into the disks of a new guest on this host.
type Import struct {
	l       *Library
	image   images.Image
	guest   string
	job     images.ImportJob
	disks   []raftstate.DiskSpec // as planned
	sources []images.SourceDisk
	roots   []string // the directory of each one's named storage, if it has one
}

// NewImport checks that this host can import an image as a guest. It changes nothing. Without a guest, Plan describes
// the source VM.
func (l *Library) NewImport(name, guest string, o images.ImportOptions) (*Import, error) {
	i, err := l.Find(name)
	if err != nil {
		return nil, errdefs.Errorf("%w", err)
	}
	if i.Kind == images.ISO {
		return nil, errdefs.Errorf("%s is an ISO image: create a guest with it in the CD-ROM drive", name)
	}
	if present, _, _ := l.has(i); !present {
		return nil, errdefs.Errorf("%s is not on %s: import it at the host that it was uploaded to (%s)", name, l.deps.Config.Name, cmp.Or(textfmt.Some(i.Hosts, 4), "no copy is left"))
	}
	if !l.cleaned.Load() {
		return nil, errdefs.Errorf("the daemon of %s is still starting: try again", l.deps.Config.Name)
	}
	m := &Import{l: l, image: i, guest: guest, job: images.ImportJob{
		Options: o, Kind: i.Kind, Bridges: l.deps.Config.Bridges, Unconfined: l.deps.Config.DataPlane.Confine == ipc.ConfineOff,
	}}
	m.job.OldCluster = l.deps.Node.CheckLevel(5) != nil
	if o.VirtioWin != "" {
		if m.job.DriverFile, err = l.Path(o.VirtioWin); err != nil {
			return nil, errdefs.At("virtio_win", errdefs.Errorf("%w. Upload the driver ISO to this host", err))
		}
	}
	if m.job.Describe = guest == ""; m.job.Describe {
		return m, nil
	}
	if _, err := os.Lstat(m.staging()); err == nil {
		return nil, errdefs.At("guest", errdefs.Errorf("an import of %s is already running", guest))
	}
	if left, _ := os.ReadDir(l.deps.Config.GuestDir(guest)); len(left) > 0 { // a missing directory is the normal case
		return nil, errdefs.At("guest", errdefs.Errorf("%s is not empty: choose another name, or move it away", l.deps.Config.GuestDir(guest)))
	}
	return m, nil
}

// staging returns where the disks are written: next to the guest's directory, which may be on another file system than
// the library.
func (m *Import) staging() string {
	return filepath.Join(m.l.deps.Config.GuestsDir(), importPrefix+m.guest)
}

// Plan reads the image's headers and description.
func (m *Import) Plan(ctx context.Context) (*images.ImportPlan, error) {
	m.job.FreeBytes = m.leastFree()
	plan, err := m.run(ctx, "", planTimeout, func(images.ImportReport) {})
	if err == nil {
		m.sources, m.disks, m.roots = plan.SourceDisks, plan.Spec.Disks, make([]string, len(plan.Spec.Disks))
	}
	return plan, err
}

// convertTimeout allows for storage that reads 1 MiB/s, and for unpacking empty space at 64 MiB/s.
func (m *Import) convertTimeout() time.Duration {
	const month = 30 * 24 * 60 * 60
	seconds := uint64(m.image.SizeBytes) >> 20
	for _, d := range m.disks {
		seconds += d.SizeBytes >> 26
	}
	return time.Hour + time.Duration(min(seconds, month))*time.Second
}

// Convert writes the disks, moves them to the guest's directory and calls create. An error removes them, unless create
// returns keep.
func (m *Import) Convert(ctx context.Context, progress func(images.ImportReport), create func(*images.ImportPlan) (keep bool, err error)) error {
	if err := os.Mkdir(m.staging(), 0o700); errors.Is(err, fs.ErrExist) {
		return errdefs.Errorf("an import of %s is already running", m.guest)
	} else if err != nil {
		return err
	}
	defer m.l.remove(m.staging())
	if err := m.makeWorkDirs(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for more := true; more; more = throttle.Sleep(ctx, spaceCheckInterval) {
			if err := m.checkSpace(); err != nil {
				cancel(err)
			}
		}
	}()
	disks, dir := filepath.Join(m.staging(), "disks"), m.l.deps.Config.GuestDir(m.guest)
	plan, err := m.run(ctx, disks, m.convertTimeout(), progress)
	if err != nil {
		return err
	}
	if _, exists := m.l.deps.Node.Guest(m.guest); exists {
		return errdefs.Errorf("a guest %s was created meanwhile", m.guest)
	}
	if err := m.adoptVolumes(disks); err != nil {
		return err
	}
	_ = syscall.Rmdir(dir) // only if it is empty; otherwise the rename fails
	if err := durable.Rename(disks, dir); err != nil {
		return err
	}
	keep, err := create(plan)
	if _, exists := m.l.deps.Node.Guest(m.guest); err != nil && !keep && !exists {
		m.l.remove(dir)
	}
	return err
}

// run starts the importer, which gets a hard link to the image in a directory of its own. So it sees the image's name
// and no neighboring files, and the image can be deleted meanwhile.
func (m *Import) run(ctx context.Context, target string, limit time.Duration, progress func(images.ImportReport)) (*images.ImportPlan, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errdefs.Errorf("reading %s timed out after %v: check the host's storage, or use `pollux guest import`", m.image.Name, limit))
	defer cancel()
	dir, err := os.MkdirTemp(m.l.deps.Config.LibraryDir(), importPrefix)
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
	argv := slices.Clone(m.l.deps.Config.Program)
	if len(argv) == 0 {
		argv = []string{"/proc/self/exe"} // the running version, even after an upgrade
	}
	cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], images.ImportCommand)...)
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
		return nil, fmt.Errorf("start the importer: %w", cmp.Or(context.Cause(ctx), err))
	}
	last := readReports(stdout, progress)
	stdout.Close() // an importer that still writes gets an error
	switch err := cmd.Wait(); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case last.Error != "":
		return nil, errdefs.Errorf("%s", strings.ReplaceAll(last.Error, dir+"/", ""))
	case err != nil || last.Plan == nil:
		return nil, fmt.Errorf("the importer ended without a result (%s): %s", cmd.ProcessState, textfmt.Short(stderr.String(), 300))
	case namesHostFiles(last.Plan.Spec):
		return nil, errdefs.Errorf("%s names a file of the host, which an uploaded image must not do", m.image.Name)
	}
	return last.Plan, nil
}

// readReports returns the last report. The image may have compromised the importer, so its output is untrusted.
func readReports(r io.Reader, progress func(images.ImportReport)) (last images.ImportReport) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxReport)
	for lines.Scan() {
		if err := json.Unmarshal(lines.Bytes(), &last); err != nil {
			return images.ImportReport{}
		}
		progress(last)
	}
	if lines.Err() != nil {
		return images.ImportReport{}
	}
	return last
}

func namesHostFiles(s raftstate.Spec) bool {
	return s.Kernel != "" && !strings.HasPrefix(s.Kernel, "builtin:") || s.Initrd != "" || s.CDROM != raftstate.CDROM{}
}

func (l *Library) remove(dir string) {
	if err := removeWithStorage(dir); err != nil {
		l.deps.Log.Warn("remove the files of an import", zap.Error(err))
	}
}

// removeAbandoned deletes the work directories that an earlier daemon has left.
func (l *Library) removeAbandoned() {
	defer l.cleaned.Store(true)
	for _, parent := range []string{l.deps.Config.LibraryDir(), l.deps.Config.GuestsDir()} {
		entries, _ := os.ReadDir(parent) // a new host has none
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), importPrefix) {
				l.remove(filepath.Join(parent, e.Name()))
			}
		}
	}
}

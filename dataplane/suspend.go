package dataplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/replica/memimage"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/space"
)

// spacePollInterval is how often free space is checked after an image did not fit.
const spacePollInterval = 500 * time.Millisecond

// errUnwanted aborts the writing of an image.
var errUnwanted = errors.New("the guest has been resumed elsewhere, or its memory was discarded")

// savedMemory is the state of saving or loading a suspended guest's memory image.
type savedMemory struct {
	restored []string     // contents of ipc.RestoredFile; nil unless the image is from a snapshot
	key      atomic.Value // the encryption.PublicKey for a new image

	mu       sync.Mutex
	status   *ipc.Memory // the progress to report, or nil
	unusable bool        // the image to resume is unusable
}

func (s *savedMemory) set(m *ipc.Memory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = m
}

func (s *savedMemory) addStatus(status *ipc.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status.Memory = s.status
}

// exitCode returns code, or ipc.ExitUnusable if the failure was due to an unusable image.
func (s *savedMemory) exitCode(code int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unusable && code == ipc.ExitFailed {
		return ipc.ExitUnusable
	}
	return code
}

// guestDir returns the guest's directory on this host, which exists even for a guest without disks.
func guestDir(cfg ipc.ProcessConfig) string { return filepath.Dir(cfg.Journal) }

// imageIdentity returns the identity that the image of term t must match, and a callback that reports progress.
func (p *process) imageIdentity(t raftstate.Term, check func() error) (memimage.Identity, memimage.Progress, error) {
	size := p.cfg.Spec.MemoryBytes
	p.saved.set(&ipc.Memory{Of: size})
	disks, err := p.store.Stamps(check)
	return memimage.Identity{Guest: p.cfg.IdentitySeed(), Term: t, MemoryBytes: size, Disks: disks}, func(bytes uint64) error {
		p.saved.set(&ipc.Memory{Bytes: bytes, Of: size})
		return check()
	}, err
}

// save writes a suspended guest's image. If the disk is full it waits and keeps the memory, which may be the only copy.
func (p *process) save(t raftstate.Term, suspended lockstep.SuspendedState) error {
	began, path := time.Now(), ipc.MemoryFile(guestDir(p.cfg), t)
	wanted := func() error {
		if a, _ := p.roles.Applied(); !a.Suspended.Writes(p.cfg.ProcessID) {
			return errUnwanted
		}
		return nil
	}
	h := memimage.Header{Stood: began.Add(suspended.At - fencing.Boot()), State: suspended.State}
	id, progress, err := p.imageIdentity(t, wanted)
	h.Identity = id
	var bytes int64
	for err == nil {
		key, _ := p.saved.key.Load().(encryption.PublicKey)
		if bytes, err = memimage.WriteFile(path, key, h, p.machine.RAM(), progress); !durable.IsNoSpace(err) {
			break
		}
		p.saved.set(&ipc.Memory{Of: h.MemoryBytes, NoRoom: true})
		err = awaitSpace(filepath.Dir(path), h.MemoryBytes, wanted)
	}
	if errors.Is(err, errUnwanted) {
		return nil
	}
	detail := map[string]any{"path": path, "bytes": bytes, "seconds": time.Since(began).Seconds()}
	if err != nil {
		detail["error"] = err.Error()
	}
	p.events.Note(audit.GuestSuspend, detail)
	return err
}

// awaitSpace waits until dir has space for the given bytes. Retrying with less could repeatedly fill a file system that
// other guests use.
func awaitSpace(dir string, bytes uint64, check func() error) error {
	for {
		time.Sleep(spacePollInterval)
		var st unix.Statfs_t
		if err := errors.Join(check(), unix.Statfs(dir, &st)); err != nil || st.Bavail*uint64(st.Bsize) >= bytes+space.Floor(st.Blocks*uint64(st.Bsize)) {
			return err
		}
	}
}

// maxRestoredFileBytes limits the size of an ipc.RestoredFile, in bytes.
const maxRestoredFileBytes = 64 << 10

// open opens the image to resume. It must run before confinement, because the image belongs to another process's user.
func (s *savedMemory) open(cfg ipc.ProcessConfig) (*os.File, error) {
	if cfg.Resumes == 0 {
		return nil, nil
	}
	const flags = os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK
	if f, err := os.OpenFile(ipc.RestoredFile(guestDir(cfg), cfg.Resumes), flags, 0); err == nil {
		defer f.Close()
		_ = json.NewDecoder(io.LimitReader(f, maxRestoredFileBytes)).Decode(&s.restored) // on error the image fails validation later
	}
	f, err := os.OpenFile(ipc.MemoryFile(guestDir(cfg), cfg.Resumes), flags, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ELOOP) {
		return nil, fmt.Errorf("%w: %w", memimage.ErrUnusable, err)
	}
	return f, err
}

// load reads an image into the machine and validates it before the start is proposed, so that a bad image leaves the
// other host's usable.
func (p *process) load(ctx context.Context, f *os.File) {
	defer f.Close()
	var h memimage.Header
	id, progress, err := p.imageIdentity(p.cfg.Resumes, ctx.Err)
	if p.saved.restored != nil {
		id = id.AsSnapshot(p.saved.restored)
	}
	if err == nil {
		p.machine.RAM().UseHugePages(true)
		h, err = memimage.ReadFile(f, p.cfg.MemoryKey, id, p.machine.RAM().Bytes(), progress)
	}
	if err == nil {
		err = p.machine.LoadState(h.State)
	}
	if err != nil {
		p.saved.mu.Lock()
		p.saved.unusable = errors.Is(err, memimage.ErrUnusable)
		p.saved.mu.Unlock()
		p.roles.Side().Step(replicafsm.Failed{Err: err.Error()})
		return
	}
	p.roles.Loaded(fencing.Boot() - h.Pause(time.Now()))
	p.saved.set(&ipc.Memory{Bytes: h.MemoryBytes, Of: h.MemoryBytes, Read: true})
	p.notifyChange("")
}

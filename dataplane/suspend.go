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

// roomLook is how often a process looks whether there is room for an image that has found none.
const roomLook = 500 * time.Millisecond

// errUnwanted ends the writing of an image.
var errUnwanted = errors.New("the guest has been resumed elsewhere, or its memory was discarded")

// savedMemory is what a process does with the image of a suspended guest.
type savedMemory struct {
	restored []string     // what ipc.RestoredFile has; nil: the image is no snapshot's
	key      atomic.Value // the encryption.PublicKey for a new image

	mu       sync.Mutex
	told     *ipc.Memory // nil: nothing
	unusable bool        // the image that was to be resumed is
}

func (s *savedMemory) set(m *ipc.Memory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.told = m
}

func (s *savedMemory) tell(status *ipc.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status.Memory = s.told
}

// exitCode is that of a process that would end with code.
func (s *savedMemory) exitCode(code int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unusable && code == ipc.ExitFailed {
		return ipc.ExitUnusable
	}
	return code
}

// guestDir is where this host keeps the guest, also one without disks.
func guestDir(cfg ipc.ProcessConfig) string { return filepath.Dir(cfg.Journal) }

// moment is what the image of a term has to fit.
func (p *process) moment(t raftstate.Term, goOn func() error) (memimage.Moment, memimage.Progress, error) {
	size := p.cfg.Spec.MemoryBytes
	p.saved.set(&ipc.Memory{Of: size})
	disks, err := p.store.Stamps(goOn)
	return memimage.Moment{Guest: p.cfg.Guest, Term: t, MemoryBytes: size, Disks: disks}, func(bytes uint64) error {
		p.saved.set(&ipc.Memory{Bytes: bytes, Of: size})
		return goOn()
	}, err
}

// save writes the image of a suspended guest. While there is no room for it the process keeps the memory: it may be the only one that has it.
func (p *process) save(t raftstate.Term, still lockstep.SuspendedState) error {
	began, path := time.Now(), ipc.MemoryFile(guestDir(p.cfg), t)
	wanted := func() error {
		if a, _ := p.roles.Applied(); !a.Suspended.Writes(p.cfg.ProcessID) {
			return errUnwanted
		}
		return nil
	}
	h := memimage.Header{Stood: began.Add(still.At - fencing.Boot()), State: still.State}
	moment, progress, err := p.moment(t, wanted)
	h.Moment = moment
	var bytes int64
	for err == nil {
		key, _ := p.saved.key.Load().(encryption.PublicKey)
		if bytes, err = memimage.WriteFile(path, key, h, p.machine.RAM(), progress); !durable.NoRoom(err) {
			break
		}
		p.saved.set(&ipc.Memory{Of: h.MemoryBytes, NoRoom: true})
		err = awaitRoom(filepath.Dir(path), h.MemoryBytes, wanted)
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

// awaitRoom waits until a directory has room for so many bytes. To try with less could fill it again and again, under other guests.
func awaitRoom(dir string, bytes uint64, goOn func() error) error {
	for {
		time.Sleep(roomLook)
		var st unix.Statfs_t
		if err := errors.Join(goOn(), unix.Statfs(dir, &st)); err != nil || st.Bavail*uint64(st.Bsize) >= bytes+space.Floor(st.Blocks*uint64(st.Bsize)) {
			return err
		}
	}
}

// restoredMax bounds a ipc.RestoredFile, in bytes.
const restoredMax = 64 << 10

// open opens the image that the process is to resume, while it still may: somebody else has made it, as a user of his own.
func (s *savedMemory) open(cfg ipc.ProcessConfig) (*os.File, error) {
	if cfg.Resumes == 0 {
		return nil, nil
	}
	const flags = os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK
	if f, err := os.OpenFile(ipc.RestoredFile(guestDir(cfg), cfg.Resumes), flags, 0); err == nil {
		defer f.Close()
		_ = json.NewDecoder(io.LimitReader(f, restoredMax)).Decode(&s.restored) // without it the image is found not to fit
	}
	f, err := os.OpenFile(ipc.MemoryFile(guestDir(cfg), cfg.Resumes), flags, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ELOOP) {
		return nil, fmt.Errorf("%w: %w", memimage.ErrUnusable, err)
	}
	return f, err
}

// load reads an image into the machine and checks it, before anybody asks for the guest: a bad one must leave the other host's of use.
func (p *process) load(ctx context.Context, f *os.File) {
	defer f.Close()
	var h memimage.Header
	moment, progress, err := p.moment(p.cfg.Resumes, ctx.Err)
	if p.saved.restored != nil {
		moment = moment.AsSnapshot(p.saved.restored)
	}
	if err == nil {
		h, err = memimage.ReadFile(f, p.cfg.MemoryKey, moment, p.machine.RAM().Bytes(), progress)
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
	p.change("")
}

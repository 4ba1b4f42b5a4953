package dataplane

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/replica/memimage"
	"github.com/pollux-ha/pollux/replica/store"
)

// forkPollInterval is how often a snapshot checks whether the fork of a drill or an export has ended.
const forkPollInterval = 100 * time.Millisecond

var errSnapshotBufferFull = errors.New("the guest has overwritten more data meanwhile than this host's memory can buffer: free memory there, or retry when the guest is less busy")

// snapshot is a backup that includes the guest's memory. It takes its point in time from a fork, which this process
// reads itself. It implements store.Frozen.
type snapshot struct {
	p           *process
	memory      ipc.MemoryStream
	bufferBytes int64 // the fork's buffer limit, in bytes
	solo        bool  // the guest may be paused for the fork: see ipc.Command

	ctx      context.Context
	progress func(done, all int64)
	header   memimage.Header

	copied *fork.Copy // the memory copy, if the guest runs here
	origin *fork.Origin
	conn   net.Conn
	served chan error // receives why the fork ended
	*fork.Fork
}

// take is like store.Store.Backup, but includes the memory.
func (s *snapshot) take(ctx context.Context, to []store.Target, o store.BackupOptions) (scanned store.Scanned, err error) {
	s.ctx, s.progress, o.Frozen = ctx, o.Progress, s
	fixed, err := s.p.store.FixedStamps(ctx.Err)
	if err != nil {
		return scanned, err
	}
	s.header.Identity = memimage.Identity{Guest: s.p.cfg.IdentitySeed(), MemoryBytes: s.p.machine.RAM().Size(), Disks: fixed}
	if before := o.Before; before != nil && !s.solo {
		o.Before = func() error { // an export can take hours, and the snapshot must be dated after it
			if err := s.awaitOtherFork(); err != nil {
				return err
			}
			return before()
		}
	}
	scanned, err = s.p.store.Backup(ctx, to, o)
	if errors.Is(s.close(), fork.ErrBufferFull) {
		err = errSnapshotBufferFull
	}
	return scanned, err
}

// awaitOtherFork waits for the end of a drill or an export.
func (s *snapshot) awaitOtherFork() error {
	for s.p.roles.Side().Forked() && throttle.Sleep(s.ctx, forkPollInterval) {
	}
	return s.ctx.Err()
}

// Freeze forks the guest.
func (s *snapshot) Freeze() (err error) {
	ram := s.p.machine.RAM()
	memory := io.NewSectionReader(ram, 0, int64(ram.Size()))
	var pause time.Duration
	if s.solo {
		if s.copied, err = fork.NewCopy(memory); err != nil {
			return err
		}
		s.serve(s.copied.Reader())
		if pause, err = s.p.forkSolo(s.ctx, s.origin, s.copied); err != nil {
			return err
		}
	} else {
		if err := s.awaitOtherFork(); err != nil {
			return err
		}
		s.serve(memory)
		s.p.roles.Side().Fork(s.origin)
	}
	if s.Fork, err = fork.Open(s.conn, 0); err != nil {
		return err
	}
	if s.DisksOnly {
		return errors.New("the guest is mirrored, so this host has no copy of its memory: snapshot only the disks")
	}
	s.header.State, s.header.Stood = s.State, time.Now().Add(s.Arrived-fencing.Boot())
	return s.memory.Captured(pause)
}

func (s *snapshot) serve(memory *io.SectionReader) {
	var remote net.Conn
	s.conn, remote = net.Pipe()
	s.origin, s.served = fork.NewOrigin(s.ctx, remote, memory, s.p.store, s.bufferBytes), make(chan error, 1)
	go func() { s.served <- s.origin.Serve() }()
}

// Thaw streams the memory and ends the fork.
func (s *snapshot) Thaw() error {
	s.origin.View.Close()
	err := memimage.Write(s.memory, s.header, s.Memory(), func(bytes uint64) error {
		s.progress(int64(bytes), int64(s.header.MemoryBytes))
		return nil
	})
	if err == nil {
		_ = s.close() // everything has been read
	}
	return err
}

// close frees the fork's resources and returns why it ended.
func (s *snapshot) close() (why error) {
	if s.origin != nil {
		s.conn.Close()
		s.origin.Drop(errors.New("the snapshot needs it no more"))
		s.origin, why = nil, <-s.served
	}
	if s.copied != nil {
		_ = s.copied.Close() // fails only if nothing was mapped
		s.copied = nil
	}
	return why
}

package exports

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// FilesCommand is the hidden command that reads the files of a restore point. Its input is a Source and then FileRequests,
	// and it answers each with Chunks, all as gob.
	FilesCommand = "serve-files"
	// ChunkBytes is all that a download has in flight, so that it can't fill the queues of the link that Raft uses.
	ChunkBytes = 512 << 10

	maxSessions   = 4
	sessionMemory = 1 << 30
	// idleTimeout ends a session without requests, and stallTimeout one whose response is not produced or not fetched.
	idleTimeout, stallTimeout = 5 * time.Minute, 10 * time.Minute
)

// Chunk is a part of a response. The last one has End, and no data.
type Chunk struct {
	Data  []byte `json:"data,omitempty"`
	End   bool   `json:"end,omitempty"`
	Error string `json:"error,omitempty"`
}

// session is a process that has a point open. It serves one request at a time, and is reused because it takes seconds
// to start.
type session struct {
	source   Source
	ctx      context.Context
	stop     context.CancelCauseFunc
	requests chan FileRequest
	chunks   chan Chunk
	timer    *time.Timer

	// Points.mu guards these. Both are empty while the session is idle.
	stream, member string
}

// begin passes a member's request to a session, and returns the ID under which that member can read the response.
func (p *Points) begin(q FileRequest, member string) (string, error) {
	source, err := p.Local(q.Guest, q.Point)
	if err != nil {
		return "", err
	}
	if _, err := exec.LookPath("guestfish"); err != nil {
		return "", errdefs.Errorf("reading files needs libguestfs on %s: apt-get install guestfish (Debian, Ubuntu), dnf install libguestfs (RHEL, Fedora)", p.Config.Name)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s, err := p.idleSession(source)
	if err != nil {
		return "", err
	}
	s.stream, s.member = rand.Text(), member
	s.timer.Reset(stallTimeout)
	s.requests <- q
	return s.stream, nil
}

func (p *Points) idleSession(source Source) (*session, error) {
	p.sessions = slices.DeleteFunc(p.sessions, func(s *session) bool { return s.ctx.Err() != nil })
	if i := slices.IndexFunc(p.sessions, func(s *session) bool { return s.stream == "" && s.source.Point.ID == source.Point.ID }); i >= 0 {
		return p.sessions[i], nil
	}
	spare, known := sensors.ReadMemory("/proc").Spare()
	if len(p.sessions) >= maxSessions || known && spare < sessionMemory {
		i := slices.IndexFunc(p.sessions, func(s *session) bool { return s.stream == "" })
		if i < 0 {
			return nil, errdefs.Errorf("a host runs up to %d file restores, each with %d MiB of memory; %s runs %d and can spare %d MiB: try again later",
				maxSessions, sessionMemory>>20, p.Config.Name, len(p.sessions), spare>>20)
		}
		p.sessions[i].stop(nil)
	}
	s := &session{source: source, requests: make(chan FileRequest, 1), chunks: make(chan Chunk, 1)}
	s.ctx, s.stop = context.WithCancelCause(p.Tasks.Context())
	s.timer = time.AfterFunc(stallTimeout, func() { s.stop(errors.New("reading the restore point timed out: check its storage")) })
	if !p.Tasks.Go(func() { p.supervise(s) }) {
		return nil, errdefs.ErrStopping
	}
	p.sessions = append(p.sessions, s)
	return s, nil
}

// supervise does not wait for the process to exit, which a hung file server can prevent.
func (p *Points) supervise(s *session) {
	defer p.Catalog.Use(s.source.Point.Directory)()
	defer s.timer.Stop()
	go s.run(p.Config.Program)
	for throttle.Sleep(s.ctx, memoryCheckInterval) {
		if spare, known := sensors.ReadMemory("/proc").Spare(); known && spare == 0 {
			s.stop(errors.New("the host is low on memory, which its guests need"))
		}
	}
}

func (s *session) run(argv []string) {
	if len(argv) == 0 {
		argv = []string{"/proc/self/exe"} // the running version, even after an upgrade
	}
	runtime.LockOSThread() // the signal is sent when this thread ends
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(s.ctx, argv[0], append(slices.Clone(argv[1:]), FilesCommand)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdin, errIn := cmd.StdinPipe()
	stdout, errOut := cmd.StdoutPipe()
	err := cmp.Or(errIn, errOut, cmd.Start())
	if err == nil {
		err = s.relay(gob.NewEncoder(stdin), gob.NewDecoder(stdout))
	}
	s.stop(fmt.Errorf("the process that reads the restore point has ended: %w", err))
	_ = cmd.Wait() // it was killed
}

func (s *session) relay(to *gob.Encoder, from *gob.Decoder) error {
	for err := to.Encode(s.source); ; {
		select {
		case q := <-s.requests:
			err = cmp.Or(err, to.Encode(q))
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
		for end := false; !end; {
			var c Chunk
			if err := cmp.Or(err, from.Decode(&c)); err != nil {
				return err
			}
			select {
			case s.chunks <- c:
				end = c.End
			case <-s.ctx.Done():
				return s.ctx.Err()
			}
		}
	}
}

// next returns the next chunk of a stream, or an empty one after pollTimeout.
func (p *Points) next(ctx context.Context, q readRequest, member string) (Chunk, error) {
	p.mu.Lock()
	i := slices.IndexFunc(p.sessions, func(s *session) bool { return s.stream == q.Stream && s.member == member })
	if i < 0 {
		p.mu.Unlock()
		return Chunk{}, errdefs.Errorf("%s has closed the restore point: try again", p.Config.Name)
	}
	s := p.sessions[i]
	p.mu.Unlock()
	if q.Cancel {
		s.stop(nil)
		return Chunk{}, nil
	}
	select {
	case c := <-s.chunks:
		p.mu.Lock()
		defer p.mu.Unlock()
		if s.timer.Reset(stallTimeout); c.End {
			s.stream, s.member = "", ""
			s.timer.Reset(idleTimeout)
		}
		return c, nil
	case <-time.After(pollTimeout):
		return Chunk{}, nil
	case <-s.ctx.Done():
		return Chunk{}, context.Cause(s.ctx)
	case <-ctx.Done():
		return Chunk{}, context.Cause(ctx)
	}
}

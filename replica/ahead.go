package replica

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/preseed"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
)

// takeAhead serves a pre-seeding connection, which copies the disks here while another host protects the guest. The
// connection gives this process no role and does not touch the image.
func (x *session) takeAhead(m *checkpoint.Ahead) error {
	s, disks := x.s, x.s.cfg.Store
	x.hello = &m.Hello
	no := x.otherDisks()
	if no == "" {
		s.mu.Lock()
		no = s.core.RefusesAhead(replicafsm.Opened{Host: x.host, Term: m.Term, Primary: m.Primary, Replica: m.Replica})
		s.mu.Unlock()
	}
	if no == "" && disks == nil {
		no = "this process takes no disks ahead"
	}
	if no != "" {
		return x.refuse(replicafsm.Refuse{Why: no})
	}
	_ = x.conn.SetDeadline(time.Time{})
	if err := s.cfg.Handler.Log("copy ahead", fmt.Sprintf("the disks are about to be overwritten from %v in term %d", m.Primary, m.Term)); err != nil {
		return x.refuse(replicafsm.Refuse{Why: "the event log can't be written: " + err.Error()})
	}
	to, err := disks.BeginAhead(m.Term)
	if err != nil {
		return x.refuse(replicafsm.Refuse{Why: "prepare the disks: " + err.Error()})
	}
	if err := x.writer.Write(&checkpoint.Welcome{Version: checkpoint.Version, Stream: m.Stream, ProcessID: s.cfg.Self}); err != nil {
		return err
	}
	if err = preseed.Receive(disks, to, x.reader, x.writer, x.abort); errors.Is(err, store.ErrNoRoom) {
		s.full.Store(&err)
	}
	if err == io.EOF {
		return err
	}
	return fmt.Errorf("copy ahead: %w", err)
}

// Full returns the error with which pre-seeding ran out of disk space in this process, or nil if it has not.
func (s *Side) Full() error {
	if err := s.full.Load(); err != nil {
		return *err
	}
	return nil
}

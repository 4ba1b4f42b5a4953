package replica

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/preseed"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/store"
)

// servePreseed serves a pre-seeding connection, which copies the disks here while another host protects the guest, or
// while it is stopped. The connection gives this process no role and does not touch the image.
func (x *session) servePreseed(m *checkpoint.Preseed) error {
	s, disks := x.s, x.s.cfg.Store
	x.hello = &m.Hello
	reason := x.diskMismatch()
	var stoppedIn raftstate.Term
	if reason == "" {
		s.mu.Lock()
		if a, _ := s.core.Assignment(); !a.Runs() {
			stoppedIn = a.Term
		}
		reason = s.core.WhyNoPreseed(replicafsm.Opened{Host: x.host, Term: m.Term, Primary: m.Primary, Replica: m.Replica})
		s.mu.Unlock()
	}
	if reason == "" && disks == nil {
		reason = "this process does not accept pre-seeding"
	}
	if reason != "" {
		return x.refuse(replicafsm.Refuse{Why: reason})
	}
	_ = x.conn.SetDeadline(time.Time{})
	if err := s.cfg.Handler.Log("pre-seeding", fmt.Sprintf("the disks are about to be overwritten from %v in term %d", m.Primary, m.Term)); err != nil {
		return x.refuse(replicafsm.Refuse{Why: "the event log can't be written: " + err.Error()})
	}
	begin := disks.BeginPreseed
	if stoppedIn != 0 {
		begin = disks.ReceiveStoppedCopy
	}
	target, err := begin(m.Term)
	defer func() {
		if errors.Is(err, store.ErrModified) { // the next process opens the files that are there now
			s.Step(replicafsm.Abandon{})
		}
	}()
	if err != nil {
		return x.refuse(replicafsm.Refuse{Why: "prepare the disks: " + err.Error()})
	}
	if err := x.writer.Write(&checkpoint.Welcome{Version: checkpoint.Version, Stream: m.Stream, ProcessID: s.cfg.Self}); err != nil {
		return err
	}
	if err = preseed.Receive(disks, target, stoppedIn, x.reader, x.writer, x.abort); errors.Is(err, store.ErrNoSpace) {
		s.preseedErr.Store(&err)
	}
	if err == io.EOF {
		return err
	}
	return fmt.Errorf("pre-seed: %w", err)
}

// PreseedSpaceError returns the error with which pre-seeding ran out of disk space in this process, or nil if it has not.
func (s *Side) PreseedSpaceError() error {
	if err := s.preseedErr.Load(); err != nil {
		return *err
	}
	return nil
}

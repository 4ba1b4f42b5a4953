package store

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

const (
	// queryTimeout limits the wait for the other host's disk.
	queryTimeout = 10 * time.Second
	// maxAnswering limits the reads for the other host. Further queries time out.
	maxAnswering = 128
)

// peer exchanges blocks with the other host's store, over one stream. Both roles use it alike.
type peer struct {
	send    func(checkpoint.Message)
	closed  <-chan struct{}
	lastID  atomic.Uint64
	waiting sync.Map // ID to chan *checkpoint.BlockReply
}

// Connect lets the store query the other host until closed is closed.
func (s *Store) Connect(send func(checkpoint.Message), closed <-chan struct{}) {
	s.peer.Store(&peer{send: send, closed: closed})
}

// Receive handles a BlockQuery or a BlockReply. It does not block.
func (s *Store) Receive(m checkpoint.Message) {
	p := s.peer.Load()
	if p == nil {
		return
	}
	switch m := m.(type) {
	case *checkpoint.BlockReply:
		if reply, ok := p.waiting.LoadAndDelete(m.ID); ok {
			reply.(chan *checkpoint.BlockReply) <- m
		}
	case *checkpoint.BlockQuery:
		if s.answering.Load() < maxAnswering {
			s.answering.Add(1)
			go func() {
				defer s.answering.Add(-1)
				p.send(s.answer(m))
			}()
		}
	}
}

// connected returns nil if there is no stream, or the other host's release answers no queries.
func (s *Store) connected() *peer {
	p := s.peer.Load()
	if p != nil {
		select {
		case <-p.closed:
			return nil
		default:
		}
	}
	return p
}

// query returns the other copy of a range, or nil without a reply. If about has a Kind, the other host learns of the
// damage.
func (s *Store) query(d *Disk, about cbt.Damage) *checkpoint.BlockReply {
	p := s.connected()
	if p == nil {
		return nil
	}
	id, reply := p.lastID.Add(1), make(chan *checkpoint.BlockReply, 1)
	p.waiting.Store(id, reply)
	defer p.waiting.Delete(id)
	p.send(&checkpoint.BlockQuery{ID: id, Disk: uint8(d.number), BlockRange: rangeOf(about), Kind: uint8(about.Kind), Own: about.Own, Other: about.Other})
	select {
	case m := <-reply:
		if int64(len(m.Data)) != about.Bytes {
			m.Data = nil
		}
		return m
	case <-p.closed:
	case <-time.After(queryTimeout):
	}
	return nil
}

func (s *Store) answer(q *checkpoint.BlockQuery) *checkpoint.BlockReply {
	reply, d := &checkpoint.BlockReply{ID: q.ID}, s.writable(int(q.Disk))
	theirs := cbt.Damage{Offset: q.Offset, Bytes: int64(q.Bytes), Kind: cbt.Kind(q.Kind), Own: q.Own, Other: q.Other}
	if d == nil || theirs.Bytes > d.Size()-theirs.Offset {
		return reply
	}
	if reply.Data = d.content(theirs); reply.Data == nil {
		return reply
	}
	if ours, affected := sharedDamage(theirs, xxh3.Hash(reply.Data), s.isPrimary.Load()); affected && !d.Damaged(ours.Offset, ours.Bytes, cbt.Corrupt) {
		s.report(d, ours)
	}
	sum, known := d.tracker.Checksum(q.Offset / cbt.BlockBytes)
	reply.Verified, reply.Damaged = known && sum == cbt.SumOf(reply.Data), s.MayBeDamaged(d.number, theirs.Offset, theirs.Bytes)
	return reply
}

func rangeOf(d cbt.Damage) checkpoint.BlockRange {
	return checkpoint.BlockRange{Offset: d.Offset, Bytes: int(d.Bytes)}
}

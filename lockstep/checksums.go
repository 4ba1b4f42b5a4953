package lockstep

import "github.com/pollux-ha/pollux/checkpoint"

// Checksums verifies this host's disks, and repairs them from the replica's. store.Store documents the methods.
type Checksums interface {
	Connect(send func(checkpoint.Message), closed <-chan struct{})
	Receive(checkpoint.Message)
	Scrub(disk int, offset, n int64, resend func(disk int, offset, n int64))
	ScrubPosition() (disk int, offset int64)
	Salvage(disk int, offset, n int64, readFailed bool) (skip []checkpoint.BlockRange, err error)
	MayBeDamaged(disk int, offset, n int64) bool
}

// connectStores lets both hosts query each other's blocks, if the replica's version supports it. The caller must not
// hold e.mu.
func (r *repairs) connectStores() {
	e := r.e
	e.mu.Lock()
	s, peer := e.peer.live(), e.peer.dialer.Peer()
	connect := s != nil && s.id != r.connected && peer.Queries && peer.ProcessID == s.processID
	if connect {
		r.connected = s.id
		greeted := make(chan struct{})
		defer close(greeted)
		e.cfg.Checksums.Connect(func(m checkpoint.Message) { <-greeted; e.peer.write(s, m) }, s.closed)
	}
	e.mu.Unlock()
	if connect {
		e.peer.write(s, &checkpoint.BlockQuery{})
	}
}

// exchange handles a BlockQuery or a BlockReply.
func (r *repairs) exchange(m checkpoint.Message) {
	if q, ok := m.(*checkpoint.BlockQuery); ok && q.Kind == 0 { // the replica has found a corrupt block
		r.e.stats.diskDiverged += uint64(q.Bytes)
		r.e.stats.diskResent += uint64(q.Bytes)
	}
	if c := r.e.cfg.Checksums; c != nil {
		c.Receive(m)
	}
}

// salvage implements initialsync.Config.Salvage.
func (r *repairs) salvage(disk int, offset, n int64, readErr error) ([]checkpoint.BlockRange, error) {
	if r.e.cfg.Checksums == nil {
		return nil, readErr
	}
	r.connectStores()
	return r.e.cfg.Checksums.Salvage(disk, offset, n, readErr != nil)
}

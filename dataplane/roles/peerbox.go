package roles

import (
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// peerBox keeps the newest word on who the peer is, for whoever follows it: an engine that comes and goes. Its mutex is held while the
// follower is told, so that a newer word is never overtaken by an older one.
type peerBox struct {
	mu     sync.Mutex
	peer   ipc.Peer
	follow func(ipc.Peer) // nil: nobody does
}

func (b *peerBox) set(p ipc.Peer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.peer = p
	if b.follow != nil {
		b.follow(p)
	}
}

// attach tells follow of the newest peer, and of each that comes after; nil ends that.
func (b *peerBox) attach(follow func(ipc.Peer)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.follow = follow; follow != nil {
		follow(b.peer)
	}
}

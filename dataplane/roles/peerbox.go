package roles

import (
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// peerBox holds the latest peer and passes it to the current engine, if any. mu is held during the callback, so that an
// older update never overwrites a newer one.
type peerBox struct {
	mu       sync.Mutex
	peer     ipc.Peer
	onUpdate func(ipc.Peer) // may be nil
}

func (b *peerBox) set(p ipc.Peer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.peer = p
	if b.onUpdate != nil {
		b.onUpdate(p)
	}
}

// attach calls onUpdate with the current peer and with every update. A nil onUpdate detaches.
func (b *peerBox) attach(onUpdate func(ipc.Peer)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.onUpdate = onUpdate; onUpdate != nil {
		onUpdate(b.peer)
	}
}

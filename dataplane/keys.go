package dataplane

import (
	"io"
	"sync"
)

// keysMax limits the buffered input for a guest that does not read its console, in bytes. Further input is dropped.
const keysMax = 64 << 10

// keys buffers the guest's console input. The machine reads it while the guest runs here.
type keys struct {
	mu      sync.Mutex
	changed sync.Cond
	pending []byte
	closed  bool
}

func newKeys() *keys {
	k := &keys{}
	k.changed.L = &k.mu
	return k
}

// add buffers as much of p as fits, and returns that number of bytes.
func (k *keys) add(p []byte) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	n := min(len(p), keysMax-len(k.pending))
	k.pending = append(k.pending, p[:n]...)
	k.changed.Signal()
	return n
}

// Read implements io.Reader.
func (k *keys) Read(p []byte) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.pending) == 0 && !k.closed {
		k.changed.Wait()
	}
	if k.closed {
		return 0, io.EOF
	}
	n := copy(p, k.pending)
	k.pending = append(k.pending[:0], k.pending[n:]...)
	return n, nil
}

func (k *keys) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	k.changed.Signal()
}

// typed passes console input to the guest. The event log already records the user who is typing.
func (p *process) typed(input []byte) {
	if p.roles.Engine() == nil { // the guest has moved: the user sees no response and types again
		return
	}
	if n := p.keys.add(input); n < len(input) {
		p.change("the guest does not read its console: what was typed there is lost")
	}
}

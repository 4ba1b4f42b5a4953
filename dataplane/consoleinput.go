package dataplane

import (
	"io"
	"sync"
)

// maxConsoleInput limits the buffered input for a guest that does not read its console, in bytes. Further input is dropped.
const maxConsoleInput = 64 << 10

// consoleInput buffers the guest's console input. The machine reads it while the guest runs here.
type consoleInput struct {
	mu      sync.Mutex
	changed sync.Cond
	pending []byte
	closed  bool
}

func newConsoleInput() *consoleInput {
	in := &consoleInput{}
	in.changed.L = &in.mu
	return in
}

// add buffers as much of p as fits, and returns that number of bytes.
func (in *consoleInput) add(p []byte) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	n := min(len(p), maxConsoleInput-len(in.pending))
	in.pending = append(in.pending, p[:n]...)
	in.changed.Signal()
	return n
}

// Read implements io.Reader.
func (in *consoleInput) Read(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for len(in.pending) == 0 && !in.closed {
		in.changed.Wait()
	}
	if in.closed {
		return 0, io.EOF
	}
	n := copy(p, in.pending)
	in.pending = append(in.pending[:0], in.pending[n:]...)
	return n, nil
}

func (in *consoleInput) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	in.changed.Signal()
}

// handleConsoleInput passes console input to the guest. The event log already records the user who is typing.
func (p *process) handleConsoleInput(input []byte) {
	if p.roles.Engine() == nil { // the guest has moved: the user sees no response and types again
		return
	}
	if n := p.consoleInput.add(input); n < len(input) {
		p.notifyChange("the guest does not read its console: what was typed there is lost")
	}
}

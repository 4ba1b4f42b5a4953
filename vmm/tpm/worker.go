package tpm

import "fmt"

// due reports whether a command is ready to execute.
func (t *CRB) due() bool { return t.active && t.busy && !t.answered }

// kick wakes the worker, or starts one if a command is due.
func (t *CRB) kick() {
	t.wake.Broadcast()
	if t.working || !t.due() {
		return
	}
	t.working = true
	go func() {
		t.p.Lock()
		defer t.p.Unlock()
		for t.due() {
			t.work()
		}
		t.working = false
	}()
}

// cancelCommand abandons the running command.
func (t *CRB) cancelCommand() {
	t.generation++
	t.answered = false
	t.wake.Broadcast()
}

// unlocked runs fn, which may be slow, with the device lock released.
func (t *CRB) unlocked(fn func()) {
	t.p.Unlock()
	defer t.p.Lock()
	fn()
}

// work executes the command in the buffer. The caller holds the device lock, which is released during the slow parts.
func (t *CRB) work() {
	command, code := parseCommand(&t.buffer)
	if command == nil {
		t.respond(errorResponse(code))
		t.busy = false
		return
	}
	generation, state, reset, err := t.generation, t.state, t.power == powerReset, t.loadErr
	var response []byte
	t.unlocked(func() {
		if err == nil {
			state, response, err = t.execute(state, reset, command)
		}
		if err != nil {
			t.cfg.Failed(err)
		}
	})
	for !t.active && t.generation == generation {
		t.wake.Wait()
	}
	switch {
	case t.generation != generation:
	case err != nil:
		t.respond(errorResponse(codeFailure))
		t.busy = false
	default:
		t.finish(state, response)
	}
}

// execute calls the engine. It accesses no device state.
func (t *CRB) execute(from State, reset bool, command []byte) (to State, response []byte, err error) {
	if reset {
		// A TPM counts each startup without a preceding shutdown as a failed authorization, so a few watchdog resets
		// would lock the guest out of its own keys. An engine failure here recurs in the next call, which reports it.
		if down, _, err := t.cfg.Engine.Execute(from, shutdown); err == nil {
			from = down
		}
		from.Volatile = nil
	}
	if to, response, err = t.cfg.Engine.Execute(from, command); err != nil {
		return to, nil, err
	}
	for _, part := range [][]byte{to.Permanent, to.Volatile} {
		if len(part) == 0 || len(part) > MaxPartBytes {
			return to, nil, fmt.Errorf("a part of the TPM's state has %d bytes, and 1 to %d can be kept", len(part), MaxPartBytes)
		}
	}
	return to, response, nil
}

// finish stores a command's new state, and lets the guest see the response once that is durable.
func (t *CRB) finish(s State, response []byte) {
	changed, err := t.store(s)
	t.respond(response)
	if err == nil && !changed {
		t.busy = false
		return
	}
	t.answered = true
	generation, serial, slot, hold := t.generation, t.serial, 1-t.durable, false
	t.unlocked(func() {
		op := "write"
		if err == nil {
			op, err = "flush", t.cfg.File.Sync()
		}
		hold = err != nil && t.cfg.DiskFailed(op, err)
	})
	if t.writeFailed = err != nil; !t.writeFailed && t.serial == serial { // otherwise the guest has run on the other host in the meantime
		t.durable = slot
	}
	if t.generation != generation || hold {
		return
	}
	if err != nil {
		t.respond(errorResponse(codeFailure))
	}
	t.busy, t.answered = false, false
}

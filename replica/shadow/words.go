package shadow

import (
	"bytes"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	// unsaidBytes bounds what a run has sent and the primary has not been told. The link is too slow for a run that gets there.
	unsaidBytes = 8 << 20
	// lastFrames are kept of those that it was told, to be sent after a takeover: it may not have let them out. For more TCP's own repetitions are there.
	lastFrames = 256
)

// words are the frames that a run has sent.
type words struct {
	frames []checkpoint.Frame
	told   int // so many of them
	bytes  int // of the others
}

// next returns frames for one message, which count as told from now on.
func (w *words) next() []checkpoint.Frame {
	if w.told > 2*lastFrames {
		w.frames, w.told = append([]checkpoint.Frame(nil), w.frames[w.told-lastFrames:]...), lastFrames
	}
	from := w.told
	for bytes := 0; w.told < len(w.frames) && bytes+checkpoint.MaxFrameBytes <= checkpoint.MaxReceivedBytes; w.told++ {
		bytes += len(w.frames[w.told].Data)
		w.bytes -= len(w.frames[w.told].Data)
	}
	return w.frames[from:w.told:w.told]
}

// last are those that may have reached nobody.
func (w *words) last() []checkpoint.Frame { return w.frames[max(0, w.told-lastFrames):] }

// transmit takes a frame of the machine's. The device lock is held.
func (r *Runner) transmit(nic int, frame []byte) {
	r.mu.Lock()
	from := r.heard
	w := &from.words
	full := w.bytes+len(frame) > unsaidBytes
	if !full {
		w.frames, w.bytes = append(w.frames, checkpoint.Frame{Epoch: from.common, NIC: uint8(nic), Data: bytes.Clone(frame)}), w.bytes+len(frame)
	}
	r.mu.Unlock()
	if full {
		r.report(from, "it sends more than the link to the primary takes", false)
	} else if r.trySay(from) {
		return
	}
	poke(r.speak)
}

// trySay passes on a frame that is the only one to wait, if that can be done at once: a client waits for it, and waking the goroutine takes as long as
// sending. The device lock is held, so no other comes meanwhile.
func (r *Runner) trySay(from *run) bool {
	if !r.saying.TryLock() {
		return false
	}
	defer r.saying.Unlock()
	r.mu.Lock()
	untold := from.words.frames[from.words.told:]
	r.mu.Unlock()
	if len(untold) != 1 || !r.cfg.TrySay(from.id, untold) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	from.words.next()
	return true
}

// say is the goroutine that passes frames on. The stream may keep it waiting, and the machine must not.
func (r *Runner) say() {
	for {
		select {
		case <-r.speak:
		case <-r.quit:
			return
		}
		for r.saySome() {
		}
	}
}

// saySome passes on what fits into a message, and reports whether there was anything.
func (r *Runner) saySome() bool {
	r.saying.Lock()
	defer r.saying.Unlock()
	r.mu.Lock()
	from := r.heard
	frames := from.words.next()
	r.mu.Unlock()
	if len(frames) > 0 {
		r.cfg.Say(from.id, frames)
	}
	return len(frames) > 0
}

// stuck and spoiled take what the machine says of the run that it has.
func (r *Runner) stuck(why string) { r.report(r.inMachine(), why, false) }

func (r *Runner) spoiled(err error) { r.report(r.inMachine(), err.Error(), true) }

func (r *Runner) inMachine() *run {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heard
}

// report halts a run and has that told, without waiting. A failure is told even after its end.
func (r *Runner) report(of *run, why string, failed bool) {
	if of == nil || !failed && (of.ended() || of.reported.Swap(true)) {
		return
	}
	of.end()
	poke(r.wake)
	go r.cfg.Ended(of.id, of.common, why, failed)
}

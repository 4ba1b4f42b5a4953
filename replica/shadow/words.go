package shadow

import (
	"bytes"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	// unsaidBytes limits a run's output that has not been reported to the primary. A run that reaches the limit sends
	// faster than the link can carry.
	unsaidBytes = 8 << 20
	// lastFrames is the number of reported frames kept for resending after a failover, because the primary may not have
	// released them. TCP retransmission covers older ones.
	lastFrames = 256
)

// words buffers a run's output frames.
type words struct {
	frames []checkpoint.Frame
	told   int // number of leading frames already reported
	bytes  int // size of the unreported frames
}

// next returns the frames for one message and marks them as reported.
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

// last returns the frames that may not have reached clients.
func (w *words) last() []checkpoint.Frame { return w.frames[max(0, w.told-lastFrames):] }

// transmit handles a frame sent by the machine. The caller must hold the device lock.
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

// trySay reports a frame inline if it is the only one pending and can be sent without blocking. A client is waiting for
// it, and waking the goroutine takes as long as sending. The caller must hold the device lock, so no other frame
// arrives meanwhile.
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

// say is the goroutine that reports output frames. It may block on the stream, which the machine must not do.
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

// saySome reports one message's worth of frames, and returns false if none were pending.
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

// stuck and failed are the machine's callbacks for problems with the loaded run.
func (r *Runner) stuck(why string) { r.report(r.inMachine(), why, false) }

func (r *Runner) spoiled(err error) { r.report(r.inMachine(), err.Error(), true) }

func (r *Runner) inMachine() *run {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heard
}

// report halts a run and calls Config.Ended asynchronously. A failure is reported even if the run has already ended.
func (r *Runner) report(of *run, why string, failed bool) {
	if of == nil || !failed && (of.ended() || of.reported.Swap(true)) {
		return
	}
	of.end()
	poke(r.wake)
	go r.cfg.Ended(of.id, of.common, why, failed)
}

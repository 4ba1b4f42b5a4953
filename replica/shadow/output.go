package shadow

import (
	"bytes"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	// maxUnreportedBytes limits a run's output that has not been reported to the primary. A run that reaches the limit sends
	// faster than the link can carry.
	maxUnreportedBytes = 8 << 20
	// resendFrames is the number of reported frames kept for resending after a failover, because the primary may not have
	// released them. TCP retransmission covers older ones.
	resendFrames = 256
)

// outputBuffer buffers a run's output frames.
type outputBuffer struct {
	frames   []checkpoint.Frame
	reported int // number of leading frames already reported
	bytes    int // size of the unreported frames
}

// next returns the frames for one message and marks them as reported.
func (w *outputBuffer) next() []checkpoint.Frame {
	if w.reported > 2*resendFrames {
		w.frames, w.reported = append([]checkpoint.Frame(nil), w.frames[w.reported-resendFrames:]...), resendFrames
	}
	from := w.reported
	for bytes := 0; w.reported < len(w.frames) && bytes+checkpoint.MaxFrameBytes <= checkpoint.MaxReceivedBytes; w.reported++ {
		bytes += len(w.frames[w.reported].Data)
		w.bytes -= len(w.frames[w.reported].Data)
	}
	return w.frames[from:w.reported:w.reported]
}

// last returns the frames that may not have reached clients.
func (w *outputBuffer) last() []checkpoint.Frame { return w.frames[max(0, w.reported-resendFrames):] }

// transmit handles a frame sent by the machine. The caller must hold the device lock.
func (r *Runner) transmit(nic int, frame []byte) {
	r.mu.Lock()
	from := r.outputRun
	w := &from.output
	full := w.bytes+len(frame) > maxUnreportedBytes
	if !full {
		w.frames, w.bytes = append(w.frames, checkpoint.Frame{Epoch: from.common, NIC: uint8(nic), Data: bytes.Clone(frame)}), w.bytes+len(frame)
	}
	r.mu.Unlock()
	if full {
		r.reportEnd(from, "it sends more than the link to the primary takes", false)
	} else if r.tryReportOutput(from) {
		return
	}
	signal(r.outputReady)
}

// tryReportOutput reports a frame inline if it is the only one pending and can be sent without blocking. A client is
// waiting for it, and waking the goroutine takes as long as sending. The caller must hold the device lock, so no other
// frame arrives meanwhile.
func (r *Runner) tryReportOutput(from *run) bool {
	if !r.outputMu.TryLock() {
		return false
	}
	defer r.outputMu.Unlock()
	r.mu.Lock()
	unreported := from.output.frames[from.output.reported:]
	r.mu.Unlock()
	if len(unreported) != 1 || !r.cfg.TryOutput(from.id, unreported) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	from.output.next()
	return true
}

// outputLoop is the goroutine that reports output frames. It may block on the stream, which the machine must not do.
func (r *Runner) outputLoop() {
	for {
		select {
		case <-r.outputReady:
		case <-r.quit:
			return
		}
		for r.reportBatch() {
		}
	}
}

// reportBatch reports one message's worth of frames, and returns false if none were pending.
func (r *Runner) reportBatch() bool {
	r.outputMu.Lock()
	defer r.outputMu.Unlock()
	r.mu.Lock()
	from := r.outputRun
	frames := from.output.next()
	r.mu.Unlock()
	if len(frames) > 0 {
		r.cfg.Output(from.id, frames)
	}
	return len(frames) > 0
}

// stuck and failed are the machine's callbacks for problems with the loaded run.
func (r *Runner) stuck(why string) { r.reportEnd(r.currentRun(), why, false) }

func (r *Runner) failed(err error) { r.reportEnd(r.currentRun(), err.Error(), true) }

func (r *Runner) currentRun() *run {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outputRun
}

// reportEnd halts a run and calls Config.Ended asynchronously. A failure is reported even if the run has already ended.
func (r *Runner) reportEnd(target *run, why string, failed bool) {
	if target == nil || !failed && (target.ended() || target.reported.Swap(true)) {
		return
	}
	target.end()
	signal(r.wake)
	go r.cfg.Ended(target.id, target.common, why, failed)
}

package epochs

import "time"

// No client waits for each frame of a bulk transfer, and every epoch has a fixed cost. So output that is not urgent
// keeps waiting while the transfer flows. It stops flowing when a TCP window is full, which only a release can change.
const (
	// transferFrameBytes is the size from which a frame counts as bulk data.
	transferFrameBytes = 1024
	// transferEpochBytes and maxTransferDelay end the wait in any case. That is well within the windows of Linux and
	// Windows, so that the next epoch can fill while this one is acknowledged.
	transferEpochBytes = 1 << 20
	maxTransferDelay   = 25 * time.Millisecond
	// gapShare sets the gap in which a transfer has stopped flowing, as a fraction of batchDelay.
	gapShare = 2
)

// transfer is the bulk data of the running epoch.
type transfer struct {
	bytes       int
	first, last time.Duration // arrival of its frames
	streaming   bool          // the guest has sent some of it
}

// Transferred records a frame that the guest has received, or sent as Streaming.
func (p *Policy) Transferred(bytes int, now time.Duration) {
	t := &p.transfer
	if bytes < transferFrameBytes {
		return
	}
	if t.bytes == 0 {
		t.first = now
	}
	if t.bytes, t.last = t.bytes+bytes, now; t.bytes >= transferEpochBytes && t.streaming {
		p.HoldExpired()
	}
}

// ExtendHold is called when the delay from Emitted has passed. It returns a further one, or 0 if HoldExpired is due.
func (p *Policy) ExtendHold(now time.Duration) time.Duration {
	t, gap := &p.transfer, p.batchDelay()/gapShare
	if p.holdDeadline == 0 || p.urgent || t.bytes == 0 || t.bytes >= transferEpochBytes || now-t.last >= gap || now+gap-t.first > maxTransferDelay {
		return 0
	}
	p.holdDeadline = now + gap
	return gap
}

// awaitsStreamEnd reports whether held output waits only because the guest may send more.
func (p *Policy) awaitsStreamEnd() bool { return p.transfer.streaming && !p.urgent }

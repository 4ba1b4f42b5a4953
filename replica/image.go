package replica

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	// resendEpochs is the number of recent epochs whose output frames are kept. If the primary died before it received
	// the acknowledgements, those frames were never sent.
	resendEpochs = 8
	// resendBytes limits the size of Image.Resend and, separately, of Image.Received.
	resendBytes = 4 << 20
)

// Image is the guest's state at an epoch. It excludes the memory, which is in the machine's RAM, and the disks.
type Image struct {
	Epoch  raftstate.Epoch
	Digest checkpoint.Digest
	State  []byte // for Machine.LoadState; nil if the memory is incomplete
	// Arrived is when the epoch arrived, on the clock of Config.Clock.
	Arrived time.Duration
	// Decided is when the decision to run the image was made, on the same clock. A process that has since stalled for
	// the detection time must confirm with Raft before it releases any output.
	Decided time.Duration
	// Marker is the term of the disk marker written before a restart, or 0 if none was.
	Marker raftstate.Term
	// Ran is true if a run has advanced the image past Epoch.
	Ran bool
	// SecondCopy is true if a run had started from Epoch, whether or not the image includes its results.
	SecondCopy bool
	// Resend holds the frames that the primary may not have released, oldest first.
	Resend []checkpoint.Frame
	// Received holds the frames that the primary's NIC received after the epoch, oldest first.
	Received []checkpoint.Frame

	lost                       []uint32 // unusable memory pages
	disksOnly                  bool     // the epoch had only disk writes
	resendBytes, receivedBytes int
	forwarded                  forwardLog
	// incompleteUntil is the latest epoch for which Received may be incomplete.
	incompleteUntil raftstate.Epoch
}

// advance moves the image to epoch s, and takes over its frames.
func (i *Image) advance(s *checkpoint.Staged, now time.Duration) {
	i.Epoch, i.Digest, i.State, i.Arrived = s.Number, s.Digest, s.State, now
	i.lost, i.disksOnly = s.Lost, s.Flags&checkpoint.FlagDisksOnly != 0
	if s.Flags.NoMemory() {
		i.State = nil
	}
	i.AddResend(s.Frames)
	drop := 0
	for drop < len(i.Resend) && (i.Resend[drop].Epoch+resendEpochs <= i.Epoch || i.resendBytes > resendBytes) {
		i.resendBytes -= len(i.Resend[drop].Data)
		drop++
	}
	i.Resend = trim(i.Resend, drop)
	drop = 0
	for drop < len(i.Received) && i.Received[drop].Epoch <= i.Epoch {
		i.receivedBytes -= len(i.Received[drop].Data)
		drop++
	}
	i.Received = trim(i.Received, drop)
}

// AddResend appends an epoch's output frames to Resend.
func (i *Image) AddResend(frames []checkpoint.Frame) {
	for _, f := range frames {
		i.Resend = append(i.Resend, f)
		i.resendBytes += len(f.Data)
	}
}

// addReceived takes over inbound frames, for replay after a failover. Frames over the limit are dropped, as on any
// network.
func (i *Image) addReceived(frames []checkpoint.Frame, now time.Duration) {
	for _, f := range frames {
		switch {
		case f.Epoch <= i.Epoch:
			i.forwarded.add(f, now)
			platform.RecycleChunk(f.Data)
		case i.receivedBytes+len(f.Data) > resendBytes:
			i.markIncomplete()
			platform.RecycleChunk(f.Data)
		default:
			i.forwarded.add(f, now)
			i.Received = append(i.Received, f)
			i.receivedBytes += len(f.Data)
		}
	}
}

// markIncomplete records that some frames received by the guest so far are missing here. The primary is fewer than
// resendEpochs epochs ahead.
func (i *Image) markIncomplete() { i.incompleteUntil = i.Epoch + resendEpochs }

// trim removes the first n frames and recycles their data.
func trim(f []checkpoint.Frame, n int) []checkpoint.Frame {
	if n == 0 {
		return f
	}
	checkpoint.RecycleFrames(f[:n])
	kept := copy(f, f[n:])
	clear(f[kept:])
	return f[:kept]
}

package replica

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// resendEpochs is for how many of the last epochs the frames are kept. The primary may have died before it got the
	// acknowledgements, and then nobody has sent these frames yet.
	resendEpochs = 8
	// resendBytes bounds the frames that are kept to be sent again, and those to be received again.
	resendBytes = 4 << 20
)

// Image is the guest as of an epoch, without its memory, which is in the machine's RAM, and its disks.
type Image struct {
	Epoch  raftstate.Epoch
	Digest checkpoint.Digest
	State  []byte // for Machine.LoadState; nil: the memory is not complete
	// Arrived is when the epoch arrived, on the clock of Config.Clock.
	Arrived time.Duration
	// Decided is when it was decided that the image runs, on the same clock. A process that has not run
	// since then for the detection time asks Raft before it lets anything out.
	Decided time.Duration
	// Marker is the term of a disk marker that was written before a restart; 0: none was.
	Marker raftstate.Term
	// Ran says that the image is further than Epoch: it is what a run has made of that.
	Ran bool
	// SecondCopy says that a run had started from Epoch, whether or not the image is made of it.
	SecondCopy bool
	// Resend are frames that the primary may not have let out any more, oldest first.
	Resend []checkpoint.Frame
	// Received are frames that the primary's network card took after the epoch, oldest first.
	Received []checkpoint.Frame

	lost                       []uint32 // pages of the memory that are of no use
	disksOnly                  bool     // the epoch had only disk writes
	resendBytes, receivedBytes int
	// missing is the newest epoch of which Received may lack frames.
	missing raftstate.Epoch
}

// advance makes s the epoch of the image.
func (i *Image) advance(s *checkpoint.Staged, now time.Duration) {
	i.Epoch, i.Digest, i.State, i.Arrived = s.Number, s.Digest, s.State, now
	i.lost, i.disksOnly = s.Lost, s.Flags&checkpoint.FlagDisksOnly != 0
	if s.Flags.NoMemory() {
		i.State = nil
	}
	i.Hold(s.Frames)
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

// Hold adds the frames of an epoch to those that may have to be sent again.
func (i *Image) Hold(frames []checkpoint.Frame) {
	for _, f := range frames {
		i.Resend = append(i.Resend, f)
		i.resendBytes += len(f.Data)
	}
}

// received keeps frames for the case of a takeover. Beyond the bound they are dropped, as a network may.
func (i *Image) received(frames []checkpoint.Frame) {
	for _, f := range frames {
		switch {
		case f.Epoch <= i.Epoch:
		case i.receivedBytes+len(f.Data) > resendBytes:
			i.miss()
		default:
			i.Received = append(i.Received, f)
			i.receivedBytes += len(f.Data)
		}
	}
}

// miss notes that frames which the guest has received until now are not all here. The primary is fewer than resendEpochs ahead.
func (i *Image) miss() { i.missing = i.Epoch + resendEpochs }

// trim drops the first n frames without keeping their memory.
func trim(f []checkpoint.Frame, n int) []checkpoint.Frame {
	if n == 0 {
		return f
	}
	kept := copy(f, f[n:])
	clear(f[kept:])
	return f[:kept]
}

package netreplay

import (
	"errors"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing"
)

const (
	// A tap's socket keeps its newest maxBytes. The rest of its buffer is for frames that arrive between two trims.
	tapSocketBytes = 4 << 20
	// trimInterval is the time between two trims. While a socket is half full it is readInterval.
	trimInterval = 100 * time.Millisecond
)

// tapSocket captures the frames that the bridge sends to a guest's tap, and sends others there.
//
// All of a guest's traffic passes here, and hardly any is ever needed. So the frames stay in the kernel, which shares
// their data with the tap, and the oldest are discarded unread. The socket is blocking, which keeps it out of Go's
// poller: each frame would wake a thread.
type tapSocket struct {
	*socket
	limit int // bytes, with the kernel's overhead

	// Frames are counted instead of reading their timestamps. The counts are guarded by mu.
	arrived, expired, removed int
	history                   []arrivals // not yet expired, oldest first
}

// arrivals is the number of frames that a socket had queued until some time.
type arrivals struct {
	until  time.Duration
	frames int
}

func openTapSocket(index int) (*tapSocket, error) {
	s, err := openSocket(index, 0, tapSocketBytes, func(s *socket) error {
		return s.attach([]bpf.Instruction{
			bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1},
			bpf.RetConstant{}, bpf.RetConstant{Val: maxFrame},
		})
	})
	if err != nil {
		return nil, err
	}
	t := &tapSocket{socket: s}
	err = s.with(func(fd int) error {
		size, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF) // smaller in a user namespace
		t.limit = min(maxBytes, size/2)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	return t, nil
}

// trim discards the oldest frames, at most batchFrames, while they are older than age or exceed the limit. It reports
// whether the socket was half full.
func (t *tapSocket) trim(age time.Duration) (busy bool) {
	_ = t.with(func(fd int) error { // a closed socket holds nothing
		t.mu.Lock()
		defer t.mu.Unlock()
		stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS) // since the last call
		if err != nil {
			return err
		}
		now := fencing.Boot()
		if stats.Packets > stats.Drops {
			t.arrived += int(stats.Packets - stats.Drops)
			t.history = append(t.history, arrivals{now, t.arrived})
		}
		for len(t.history) > 0 && now-t.history[0].until > age {
			t.expired, t.history = t.history[0].frames, t.history[1:]
		}
		size := func() int {
			bytes, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MEMINFO) // its first field; 0 after an error
			return bytes
		}
		busy = t.removed < t.arrived && size() > t.limit/2
		for i := 0; i < batchFrames && (t.removed < t.expired || busy && size() > t.limit); i++ {
			if _, _, err := unix.Recvfrom(fd, t.buffer[:headerSize], unix.MSG_DONTWAIT); err == unix.EAGAIN {
				t.removed = max(t.removed, t.arrived)
				break
			} else if err != unix.ENETDOWN { // which reports that the tap was set down, and removes no frame
				t.removed++
			}
		}
		return nil
	})
	return busy
}

// take removes and returns all frames. If more keep arriving, it stops at the size of the socket.
func (t *tapSocket) take() (frames []frame, err error) {
	err = t.with(func(fd int) error {
		t.mu.Lock()
		defer t.mu.Unlock()
		booted := bootTime()
		for total := 0; total < 2*tapSocketBytes; {
			f, ok := t.receive(fd, booted)
			if !ok {
				break
			}
			if total += len(f.data) + frameOverhead; f.data != nil {
				frames, t.removed = append(frames, f), t.removed+1
			}
		}
		return nil
	})
	return frames, err
}

// send queues a frame in the tap. The socket does not capture it.
func (t *tapSocket) send(frame []byte) error {
	return t.with(func(fd int) error { return unix.Send(fd, frame, unix.MSG_DONTWAIT) })
}

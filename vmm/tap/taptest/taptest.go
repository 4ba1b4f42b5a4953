// Package taptest provides a fake tap device that needs no kernel networking, for tests of NICs.
package taptest

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// Tap has a packet socket pair for each queue. Like a tap device, it transfers one frame with its header per read or
// write.
type Tap struct {
	files []*os.File
	// Peers are the network's ends of the socket pairs.
	Peers []*os.File

	// The values set last.
	Offloads tap.Offload
	Queues   int
	Err      error // returned by SetOffloads and SetQueues
}

// New creates a Tap, which is closed when the test ends.
func New(t testing.TB, queues int) *Tap {
	t.Helper()
	p := &Tap{Queues: queues}
	for range queues {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, fd := range fds {
			// A frame may exceed the default socket buffer size.
			if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 4*platform.MaxFrameBytes); err != nil {
				t.Fatal(err)
			}
		}
		p.files = append(p.files, os.NewFile(uintptr(fds[0]), "tap"))
		p.Peers = append(p.Peers, os.NewFile(uintptr(fds[1]), "wire"))
	}
	t.Cleanup(func() {
		p.Close()
		for _, f := range p.Peers {
			f.Close()
		}
	})
	return p
}

// Files returns the NIC's ends of the socket pairs.
func (p *Tap) Files() []*os.File { return p.files }

// Wire returns the descriptor of Peers[0], and leaves it non-blocking.
func (p *Tap) Wire(t testing.TB) (fd int) {
	raw, err := p.Peers[0].SyscallConn()
	if err == nil {
		err = raw.Control(func(f uintptr) { fd = int(f) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return fd
}

// SetOffloads records o in Offloads.
func (p *Tap) SetOffloads(o tap.Offload) error {
	p.Offloads = o
	return p.Err
}

// SetQueues records n in Queues.
func (p *Tap) SetQueues(n int) error {
	p.Queues = n
	return p.Err
}

// Close closes the NIC's ends of the socket pairs.
func (p *Tap) Close() error {
	var err error
	for _, f := range p.files {
		if e := f.Close(); !errors.Is(e, os.ErrClosed) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Frame prefixes an Ethernet frame with a header that requests no offloads.
func Frame(p []byte) []byte {
	return append(make([]byte, platform.FrameHeaderBytes, platform.FrameHeaderBytes+len(p)), p...)
}

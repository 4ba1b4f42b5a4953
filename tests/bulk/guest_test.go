package bulk

import (
	"crypto/rand"
	"crypto/subtle"
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

const (
	segmentBytes = 64 * KiB // payload of a frame, as with segmentation offload
	headerBytes  = 66
	frameBytes   = headerBytes + segmentBytes
	readAhead    = 8         // disk requests of a MiB each
	window       = 8 * MiB   // of all TCP connections together
	buffers      = 16 * MiB  // the guest's socket buffers, at address 0; its page cache follows
	pageCache    = 512 * MiB // twice the delta cache
	diskBytes    = 384 * MiB
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(runtime.NumCPU() + 5) // as vmm does
	debug.SetGCPercent(10)                   // as dataplane does for a large heap
	os.Exit(m.Run())
}

// guest moves incompressible data that never repeats. Like a stock kernel, it copies network data between its page cache
// and socket buffers, where the data is not aligned to pages.
type guest struct {
	*machine
	noise, fresh, frame []byte
	shift               int
	mib                 int64 // steps so far
	sent                int64 // bytes of network traffic
}

func newGuest(m *machine) *guest {
	g := &guest{machine: m, noise: make([]byte, 3*MiB), fresh: make([]byte, MiB), frame: make([]byte, frameBytes)}
	rand.Read(g.noise)
	return g
}

// data returns up to a MiB of new data, which is valid until the next call.
func (g *guest) data(n int) []byte {
	g.shift++
	subtle.XORBytes(g.fresh, g.noise[:n], g.noise[MiB+g.shift%MiB:])
	return g.fresh[:n]
}

func (g *guest) fill(gpa uint64, n int) { _ = g.ram.Write(gpa, g.data(n)) }

func (g *guest) copySegment(to, from uint64) {
	_ = g.ram.Write(to, g.ram.Bytes()[from:][:segmentBytes])
}

// socketBuffer returns the address of the next frame.
func (g *guest) socketBuffer() uint64 {
	return uint64(g.sent / segmentBytes % (buffers / frameBytes) * frameBytes)
}

func (g *guest) cached(mib int64) uint64 { return buffers + uint64(mib*MiB)%(g.ram.Size()-buffers) }
func (g *guest) windowOpen() bool        { return g.sent-g.released.Load() < window }
func (g *guest) shallow() bool           { return g.requests < readAhead }

// Each of the following handles one MiB.

func (g *guest) dirty() { g.step(nil, func() { g.fill(g.cached(g.mib), MiB) }) }

func (g *guest) read()  { g.io(diskio.Read) }
func (g *guest) write() { g.io(diskio.Write) }

func (g *guest) io(op diskio.Op) {
	g.step(g.shallow, func() { g.submit(op, g.cached(g.mib), g.mib*MiB%diskBytes, MiB) })
}

func (g *guest) receive() {
	for at := uint64(0); at < MiB; at += segmentBytes {
		g.step(g.windowOpen, func() {
			frame := g.data(frameBytes)
			_ = g.ram.Write(g.socketBuffer(), frame)
			g.received(0, frame)
			g.copySegment(g.cached(g.mib)+at, g.socketBuffer()+headerBytes)
			g.sent += segmentBytes
			g.transmit(g.frame[:headerBytes], g.sent)
		})
		runtime.Gosched()
	}
}

func (g *guest) send() {
	for at := uint64(0); at < MiB; at += segmentBytes {
		g.step(g.windowOpen, func() {
			g.fill(g.socketBuffer(), headerBytes)
			g.copySegment(g.socketBuffer()+headerBytes, g.cached(max(g.mib-readAhead, 0))+at)
			_ = g.ram.Read(g.socketBuffer(), g.frame)
			g.sent += segmentBytes
			g.transmit(g.frame, g.sent)
		})
	}
}

// load is what the guest does with each MiB.
type load []func(*guest)

var (
	writing   = load{(*guest).dirty, (*guest).write}
	ingesting = load{(*guest).receive, (*guest).write}
	serving   = load{(*guest).read, (*guest).send}
)

// run returns when the replica has applied everything.
func (g *guest) run(p *pair, l load, bytes int64) {
	for range bytes / MiB {
		for _, step := range l {
			step(g)
		}
		g.mib++
	}
	p.settle()
	g.sent = 0
}

package bulk

import (
	"crypto/rand"
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/pollux-ha/pollux/vmm/diskio"
)

const (
	frameBytes  = 64 * KiB // as with segmentation offload
	headerBytes = 66
	window      = 8 * MiB   // of all TCP connections together
	buffers     = 16 * MiB  // the guest's socket buffers, at address 0; its page cache follows
	pageCache   = 512 * MiB // twice the delta cache
	diskBytes   = 384 * MiB
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(runtime.NumCPU() + 5) // as vmm does
	debug.SetGCPercent(10)                   // as dataplane does for a large heap
	os.Exit(m.Run())
}

// guest moves incompressible data, in which no page occurs twice.
type guest struct {
	*machine
	noise, frame []byte
	shift        int
	mib          int64 // steps so far
	sent         int64 // bytes of network traffic
}

func newGuest(m *machine) *guest {
	g := &guest{machine: m, noise: make([]byte, 9*MiB), frame: make([]byte, frameBytes)}
	rand.Read(g.noise)
	return g
}

func (g *guest) data(n int) []byte {
	g.shift++
	return g.noise[g.shift%8*MiB+g.shift/8%4096:][:n]
}

func (g *guest) fill(gpa uint64, n int) { _ = g.ram.Write(gpa, g.data(n)) }

func (g *guest) cached(mib int64) uint64 { return buffers + uint64(mib*MiB)%(g.ram.Size()-buffers) }
func (g *guest) windowOpen() bool        { return g.sent-g.released.Load() < window }
func (g *guest) shallow() bool           { return g.requests < 8 }

// Each of the following handles one MiB.

func (g *guest) dirty() { g.step(nil, func() { g.fill(g.cached(g.mib), MiB) }) }

func (g *guest) read()  { g.io(diskio.Read) }
func (g *guest) write() { g.io(diskio.Write) }

func (g *guest) io(op diskio.Op) {
	g.step(g.shallow, func() { g.submit(op, g.cached(g.mib), g.mib*MiB%diskBytes, MiB) })
}

func (g *guest) receive() {
	for range MiB / frameBytes {
		g.step(g.windowOpen, func() {
			frame := g.data(frameBytes)
			_ = g.ram.Write(uint64(g.sent%buffers), frame)
			g.received(0, frame)
			g.sent += frameBytes
			g.transmit(g.frame[:headerBytes], g.sent)
		})
		runtime.Gosched()
	}
}

func (g *guest) send() {
	for range MiB / frameBytes {
		g.step(g.windowOpen, func() {
			g.fill(uint64(g.sent%buffers), frameBytes)
			_ = g.ram.Read(uint64(g.sent%buffers), g.frame[headerBytes:])
			g.sent += frameBytes
			g.transmit(g.frame, g.sent)
		})
	}
}

// load is what the guest does with each MiB.
type load []func(*guest)

var (
	writing   = load{(*guest).dirty, (*guest).write}
	ingesting = load{(*guest).receive, (*guest).dirty, (*guest).write}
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

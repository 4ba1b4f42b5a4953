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
	frameBytes = 64 * KiB  // as with segmentation offload
	buffers    = 16 * MiB  // the guest's socket buffers, at address 0; its page cache follows
	pageCache  = 512 * MiB // twice the delta cache
	diskBytes  = 384 * MiB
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

func (g *guest) cached(mib int64) uint64 { return uint64(buffers + mib*MiB%pageCache) }
func (g *guest) shallow() bool           { return g.requests < 8 }

// Each of the following handles one MiB.

func (g *guest) dirty() { g.step(nil, func() { g.fill(g.cached(g.mib), MiB) }) }

func (g *guest) write() {
	g.step(g.shallow, func() { g.submit(diskio.Write, g.cached(g.mib), g.mib*MiB%diskBytes, MiB) })
}

package bulkcopy

import (
	"bytes"
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestCopyMatchesBuiltin(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random, src := rand.New(source), make([]byte, 3*callBytes)
	_, _ = source.Read(src)
	got, want := make([]byte, len(src)), make([]byte, len(src))
	for i := range 300 {
		fn := []func(dst, src []byte) int{Copy, Page}[i%2]
		to, from := random.IntN(callBytes), src[random.IntN(len(src)):]
		if fn(got[to:], from) != copy(want[to:], from) || !bytes.Equal(got, want) {
			t.Fatalf("%d bytes to offset %d differ", len(from), to)
		}
	}
}

// Callers repair a damaged page by the fault's address.
func TestOnlyCopiedPagesFault(t *testing.T) {
	mem, err := unix.Mmap(-1, 0, 2*minBytes, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil || unix.Mprotect(mem[minBytes:], unix.PROT_NONE) != nil {
		t.Fatal("can't map memory", err)
	}
	t.Cleanup(func() { _ = unix.Munmap(mem) })
	Copy(make([]byte, minBytes), mem)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if _, ok := recover().(interface{ Addr() uintptr }); !ok {
			t.Error("no fault with an address")
		}
	}()
	Copy(make([]byte, len(mem)), mem)
}

func BenchmarkCopy(b *testing.B) {
	const size, piece = 256 << 20, 1 << 20
	dst, src := bytes.Repeat([]byte{1}, size), bytes.Repeat([]byte{2}, size)
	var took [2]time.Duration
	for b.Loop() {
		for i, fn := range []func(dst, src []byte) int{Copy, func(dst, src []byte) int { return copy(dst, src) }} {
			start := time.Now()
			for at := 0; at < size; at += piece {
				fn(dst[at:], src[at:at+piece])
			}
			took[i] += time.Since(start)
		}
	}
	b.ReportMetric(float64(took[0])/float64(took[1]), "time/builtin")
}

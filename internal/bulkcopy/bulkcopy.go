// Package bulkcopy copies large buffers that are not in the CPU's cache. It prefetches across page boundaries, where
// the hardware does not.
package bulkcopy

import "golang.org/x/sys/cpu"

const (
	minBytes  = 32 << 10
	stepBytes = 128
	// callBytes bounds the time in which the goroutine can't be preempted.
	callBytes = 256 << 10
)

// Copy is the built-in copy for slices that don't overlap.
func Copy(dst, src []byte) int { return copyFrom(minBytes, dst, src) }

// Page is Copy for one page of a sequence. It prefetches the start of the next one.
func Page(dst, src []byte) int { return copyFrom(stepBytes, dst, src) }

func copyFrom(threshold int, dst, src []byte) int {
	n, at := min(len(dst), len(src)), 0
	for n-at >= threshold && cpu.X86.HasAVX2 {
		piece := min(n-at, callBytes) &^ (stepBytes - 1)
		copyAVX2(&dst[at], &src[at], piece)
		at += piece
	}
	return at + copy(dst[at:], src[at:])
}

//go:noescape
func copyAVX2(dst, src *byte, n int)

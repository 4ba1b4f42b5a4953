// Package ledger holds Pollux's own guest: a kernel image that serves the Redis protocol over virtio and makes every
// write durable. Tests, benchmarks and the demo run it where a stock operating system would boot too slowly, or can't
// run at all (on kvm-pvm). README.md describes it. Build it with make.
package ledger

import (
	_ "embed"
	"slices"
)

//go:embed ledger.elf
var image []byte

//go:embed before.elf
var before []byte

// Image returns a copy of the kernel image, an ELF file with a PVH entry.
func Image() []byte { return slices.Clone(image) }

// Before returns the image of commit a5a6bb21. During an upgrade the hosts of a pair have different images. All are the
// same guest, with the same journal, so every version uses the digest of this one when hosts compare what a guest boots
// from.
func Before() []byte { return slices.Clone(before) }

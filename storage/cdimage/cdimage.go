// Package cdimage recognizes images of CDs and DVDs. The cluster checks an image before it accepts an operation, and
// the VMM before the guest sees it.
package cdimage

import (
	"errors"
	"fmt"
	"io"
)

// Block is the size of a CD's blocks, in bytes.
const Block = 2048

// firstDescriptor is where the volume descriptors begin, in bytes (ECMA-119, 6.2.1; ECMA-167, part 2, 9.1).
const firstDescriptor = 16 * Block

// Check returns an error if a file of size bytes is not a CD or DVD image.
func Check(file io.ReaderAt, size int64) error {
	none := errors.New("it is not a CD or DVD image: it has neither ISO 9660 nor UDF")
	if size < firstDescriptor+Block {
		return none
	}
	var id [5]byte // after the descriptor's type
	if n, err := file.ReadAt(id[:], firstDescriptor+1); n < len(id) {
		return fmt.Errorf("read its first volume descriptor: %w", err)
	}
	if s := string(id[:]); s != "CD001" && s != "BEA01" {
		return none
	}
	return nil
}

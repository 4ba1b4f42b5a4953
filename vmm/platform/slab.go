package platform

import "slices"

const slabBytes = 64 << 10

// Slab makes copies of frames or text. Small ones share larger blocks, to avoid one allocation each, and large ones are
// chunks. The zero value is ready to use.
type Slab struct{ free []byte }

// NewSlab returns a Slab whose first block has n bytes.
func NewSlab(n int) Slab { return Slab{free: make([]byte, n)} }

// Keep returns a copy of p, which may be passed to RecycleChunk.
func (s *Slab) Keep(p []byte) []byte {
	switch {
	case len(p) >= MinChunkBytes:
		return append(NewChunk(len(p))[:0], p...)
	case len(p) <= len(s.free):
	case len(p) > slabBytes/4:
		return slices.Clone(p)
	default:
		s.free = make([]byte, slabBytes)
	}
	kept := s.free[:len(p):len(p)]
	s.free = s.free[len(p):]
	copy(kept, p)
	return kept
}

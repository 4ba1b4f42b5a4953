package platform

import "testing"

func TestOnlyChunksAreRecycled(t *testing.T) {
	large := make([]byte, 2*ChunkBytes)
	for name, b := range map[string][]byte{
		"a buffer of the same size": make([]byte, ChunkBytes),
		"part of a larger buffer":   large[:ChunkBytes],
		"part of a chunk":           NewChunk(ChunkBytes)[:512],
	} {
		RecycleChunk(b)
		if next := NewChunk(ChunkBytes); &next[0] == &b[0] || len(next) != ChunkBytes {
			t.Errorf("%s is reused", name)
		}
	}
	for range 1000 { // the pool may drop one
		b := NewChunk(ChunkBytes)
		if RecycleChunk(b); &NewChunk(ChunkBytes)[0] == &b[0] {
			return
		}
	}
	t.Error("no chunk is reused")
}

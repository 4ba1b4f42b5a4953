package checkpoint

import (
	"bytes"
	"errors"
	"testing"
)

// A peer's messages about disk ranges are bounded, and must match the sender's checksum.
func TestBadBlockMessages(t *testing.T) {
	payload := func(m Message) []byte {
		b, err := appendMessage(nil, m)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, m := range []Message{&BlocksWanted{}, &BlocksWanted{Bytes: MaxBlockBytes + 1}, &BlocksCopy{Data: make([]byte, MaxBlockBytes+1)},
		&BlockSums{}, &BlocksLost{}, &BlocksLost{Ranges: make([]BlockRange, MaxBlockRanges+1)}, &BlocksLost{Ranges: []BlockRange{{0, MaxRangeBytes + 1}}},
		&BlockSums{Ranges: []BlockSum{{BlockRange: BlockRange{0, MaxBlockBytes + 1}}}},
	} {
		if b, err := appendMessage(nil, m); err == nil {
			t.Errorf("%T makes %d bytes", m, len(b))
		}
	}
	wanted := payload(&BlocksWanted{Offset: 512, Bytes: 512})
	with := func(at int, v byte) []byte {
		p := bytes.Clone(wanted)
		p[at] = v
		return p
	}
	damaged := payload(&BlocksCopy{ID: 1, Epoch: 2, Data: bytes.Repeat([]byte{7}, 512)})
	damaged[100] ^= 1
	long := payload(&BlocksCopy{ID: 1, Epoch: 2})
	long[18] = 2
	sums := payload(&BlockSums{Ranges: []BlockSum{{BlockRange: BlockRange{512, MaxRangeBytes}, Zero: true}}})
	notZero := bytes.Clone(sums)
	notZero[23] = 0
	lost := payload(&BlocksLost{Ranges: []BlockRange{{512, 512}}})
	nowhere, none := bytes.Clone(lost), bytes.Clone(lost[:4])
	nowhere[11], none[2] = 0x80, 0
	for _, bad := range []struct {
		name string
		kind frameKind
		p    []byte
		want error
	}{
		{"too much is wanted", kindBlocksWanted, with(27, 1), ErrLimit},
		{"nothing is wanted", kindBlocksWanted, with(26, 0), ErrCorrupt},
		{"before the disk", kindBlocksWanted, with(24, 0x80), ErrCorrupt},
		{"half a question", kindBlocksWanted, wanted[:20], ErrCorrupt},
		{"a copy that was damaged on its way", kindBlocksCopy, damaged, ErrCorrupt},
		{"half a copy", kindBlocksCopy, damaged[:200], ErrCorrupt},
		{"a copy that is too long", kindBlocksCopy, long, ErrLimit},
		{"half the sums", kindBlockSums, sums[:20], ErrCorrupt},
		{"a long range that is no hole", kindBlockSums, notZero, ErrLimit},
		{"a lost range before the disk", kindBlocksLost, nowhere, ErrCorrupt},
		{"nothing lost", kindBlocksLost, none, ErrLimit},
		{"a kind that is not known", 99, nil, ErrCorrupt},
	} {
		if m, err := parseMessage(bad.kind, bad.p); !errors.Is(err, bad.want) {
			t.Errorf("%s: %+v, %v, want %v", bad.name, m, err, bad.want)
		}
	}
}

package kvm

import (
	"encoding/binary"
	"errors"
	"testing"
)

// statsFile is what KVM_GET_STATS_FD gives: a header, an identity, descriptions, figures.
func statsFile(nameSize int, names ...string) []byte {
	le := binary.LittleEndian
	const identity = 48
	descriptions := statsHeaderSize + identity
	data := descriptions + len(names)*(statsDescSize+nameSize)
	var b []byte
	for _, v := range []int{0, nameSize, len(names), statsHeaderSize, descriptions, data} {
		b = le.AppendUint32(b, uint32(v))
	}
	b = append(b, make([]byte, identity)...)
	for i, name := range names {
		b = le.AppendUint32(b, 0)           // flags
		b = le.AppendUint32(b, 1<<16)       // exponent, size
		b = le.AppendUint32(b, uint32(8*i)) // offset
		b = le.AppendUint32(b, 0)           // bucket size
		b = append(b, append([]byte(name), make([]byte, nameSize-len(name))...)...)
	}
	for i := range names {
		b = le.AppendUint64(b, uint64(100+i))
	}
	return b
}

func TestFindCounter(t *testing.T) {
	file := statsFile(48, "exits_of_another_kind", "halt_exits", "exits")
	read := func(b []byte, at int64) (int, error) { return copy(b, file[min(int(at), len(file)):]), nil }
	at, err := findCounter(read, "exits")
	if err != nil {
		t.Fatal(err)
	}
	if v := binary.LittleEndian.Uint64(file[at:]); v != 102 {
		t.Errorf("got %d, want 102", v)
	}
	if _, err := findCounter(read, "exit"); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a figure that there is not: %v", err)
	}
	for _, n := range []int{0, statsHeaderSize - 1, statsHeaderSize + 60} {
		file = file[:n]
		if _, err := findCounter(read, "exits"); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%d bytes of a file: %v", n, err)
		}
		file = statsFile(48, "exits_of_another_kind", "halt_exits", "exits")
	}
}

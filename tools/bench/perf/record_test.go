package perf

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// record makes one as the kernel does.
func record(kind uint32, flags uint16, body ...uint64) []byte {
	b := binary.NativeEndian.AppendUint32(nil, kind)
	b = binary.NativeEndian.AppendUint16(b, flags)
	b = binary.NativeEndian.AppendUint16(b, uint16(headerBytes+8*len(body)))
	for _, v := range body {
		b = binary.NativeEndian.AppendUint64(b, v)
	}
	return b
}

func mark(v int64) uint64 { return uint64(v) }

func TestParseSample(t *testing.T) {
	const process = 7 | 8<<32 // process 7, its thread 8
	for _, c := range []struct {
		name   string
		record []byte
		want   sample
		bad    bool
	}{
		{name: "in a system call", record: record(unix.PERF_RECORD_SAMPLE, unix.PERF_RECORD_MISC_KERNEL, process, 5, mark(kernelMarker), 0xf1, 0xf2, mark(userMarker), 0x11),
			want: sample{pid: 7, kernel: []uint64{0xf1, 0xf2}, user: []uint64{0x11}}},
		{name: "a guest's code", record: record(unix.PERF_RECORD_SAMPLE, unix.PERF_RECORD_MISC_GUEST_USER, process, 2, mark(-2048), 0x33),
			want: sample{pid: 7, guest: true}},
		{name: "cut off", record: record(unix.PERF_RECORD_SAMPLE, 0, process, 5, mark(kernelMarker)), bad: true},
		{name: "without a chain", record: record(unix.PERF_RECORD_SAMPLE, 0, process), bad: true},
	} {
		got, ok := parseSample(c.record)
		if ok == c.bad || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, %v", c.name, got, ok)
		}
	}
}

func TestParseSymbols(t *testing.T) {
	all, err := parseSymbols(strings.NewReader("ffffffff81000200 T second\nffffffff81000100 t first\nffffffff81000180 D data\n0000000000000000 T hidden\nffffffffc0000000 t third\t[kvm]\n"))
	if err != nil {
		t.Fatal(err)
	}
	s := &symbols{kernel: all}
	for address, want := range map[uint64]string{0xffffffff81000100: "first", 0xffffffff810001ff: "first", 0xffffffff81000200: "second", 0xffffffffc0000010: "third", 1: "kernel"} {
		if got := s.ofKernel(address); got != want {
			t.Errorf("%#x is in %s, not in %s", address, got, want)
		}
	}
}

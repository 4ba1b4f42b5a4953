package perf

import (
	"bytes"
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Records have the layout described in perf_event_open(2), in native byte order.

const headerBytes = 8 // type, flags, total length

func recordBytes(b []byte) int { return int(binary.NativeEndian.Uint16(b[6:])) }

// Context markers (PERF_CONTEXT_*) in a call chain give the address space of the addresses that follow.
const (
	firstMarker  = -4095
	kernelMarker = -128
	userMarker   = -512
)

// sample is one CPU's call chain at a point in time, innermost address first.
type sample struct {
	pid          uint32
	guest        bool // the CPU was running guest code
	kernel, user []uint64
}

// parseSample parses a PERF_RECORD_SAMPLE. It returns false if the record is truncated.
func parseSample(record []byte) (sample, bool) {
	const fixed = headerBytes + 16 // PID, TID, length of the chain
	if len(record) < fixed {
		return sample{}, false
	}
	s := sample{pid: binary.NativeEndian.Uint32(record[headerBytes:])}
	switch binary.NativeEndian.Uint16(record[4:]) & unix.PERF_RECORD_MISC_CPUMODE_MASK {
	case unix.PERF_RECORD_MISC_GUEST_KERNEL, unix.PERF_RECORD_MISC_GUEST_USER:
		s.guest = true
	}
	count, chain := binary.NativeEndian.Uint64(record[headerBytes+8:]), record[fixed:]
	if count > uint64(len(chain)/8) {
		return sample{}, false
	}
	var into *[]uint64
	for i := range count {
		address := binary.NativeEndian.Uint64(chain[8*i:])
		switch marker := int64(address); {
		case marker == kernelMarker:
			into = &s.kernel
		case marker == userMarker:
			into = &s.user
		case marker >= firstMarker && marker < 0:
			into = nil
		case into != nil:
			*into = append(*into, address)
		}
	}
	return s, true
}

// parseName parses a PERF_RECORD_COMM. It returns false unless the record names a process's main thread.
func parseName(record []byte) (pid uint32, name string, ok bool) {
	if len(record) < headerBytes+8 {
		return 0, "", false
	}
	pid = binary.NativeEndian.Uint32(record[headerBytes:])
	text, _, _ := bytes.Cut(record[headerBytes+8:], []byte{0})
	return pid, string(text), pid == binary.NativeEndian.Uint32(record[headerBytes+4:])
}

package perf

import (
	"bytes"
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Records as perf_event_open(2) describes them, in the machine's byte order.

const headerBytes = 8 // type, flags, length of all

func recordBytes(b []byte) int { return int(binary.NativeEndian.Uint16(b[6:])) }

// The addresses of a call chain are divided by marks that say whose those after it are.
const (
	firstMark  = -4095
	markKernel = -128
	markUser   = -512
)

// sample is what a processor did at one moment: the addresses of the functions that it was in, the innermost first.
type sample struct {
	pid          uint32
	guest        bool // it ran a guest's code
	kernel, user []uint64
}

// parseSample reads a sample of a process and its call chain. It reports false where the record is cut off.
func parseSample(record []byte) (sample, bool) {
	const fixed = headerBytes + 16 // process, thread, length of the chain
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
		switch mark := int64(address); {
		case mark == markKernel:
			into = &s.kernel
		case mark == markUser:
			into = &s.user
		case mark >= firstMark && mark < 0:
			into = nil
		case into != nil:
			*into = append(*into, address)
		}
	}
	return s, true
}

// parseName reads the name that a process has taken. It reports false for a thread's.
func parseName(record []byte) (pid uint32, name string, ok bool) {
	if len(record) < headerBytes+8 {
		return 0, "", false
	}
	pid = binary.NativeEndian.Uint32(record[headerBytes:])
	text, _, _ := bytes.Cut(record[headerBytes+8:], []byte{0})
	return pid, string(text), pid == binary.NativeEndian.Uint32(record[headerBytes+4:])
}

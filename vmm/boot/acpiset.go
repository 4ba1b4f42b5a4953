package boot

import "encoding/binary"

// ACPISet holds a machine's ACPI tables before they have an address. Firmware relocates them itself, using the lists
// that package firmware passes to it. Without firmware, place does.
type ACPISet struct {
	RSDP   []byte
	Tables []byte // all other tables, aligned relative to the start
	// Pointers are the fields that hold addresses of tables, initially as offsets into Tables.
	Pointers []ACPIPointer
	// Checksums are those that cover pointers, in the order in which they must be computed. Their bytes are initially
	// zero.
	Checksums []ACPIChecksum
}

// ACPIAlign is the alignment that ACPISet.Tables needs, in bytes.
const ACPIAlign = 64

// ACPIPointer is a field of Size bytes at Offset.
type ACPIPointer struct {
	InRSDP       bool // Offset is into RSDP instead of Tables
	Offset, Size int
}

// ACPIChecksum is a byte at At that makes the sum of the Length bytes at Start zero.
type ACPIChecksum struct {
	InRSDP            bool
	At, Start, Length int
}

// add appends a table and returns its offset.
func (s *ACPISet) add(table []byte, align int) int {
	for len(s.Tables)%align != 0 {
		s.Tables = append(s.Tables, 0)
	}
	at := len(s.Tables)
	s.Tables = append(s.Tables, table...)
	return at
}

// place relocates the set for Tables at the address base.
func (s *ACPISet) place(base uint64) {
	part := func(rsdp bool) []byte {
		if rsdp {
			return s.RSDP
		}
		return s.Tables
	}
	for _, p := range s.Pointers {
		b := part(p.InRSDP)[p.Offset:][:p.Size]
		var v [8]byte
		copy(v[:], b)
		binary.LittleEndian.PutUint64(v[:], binary.LittleEndian.Uint64(v[:])+base)
		copy(b, v[:])
	}
	for _, c := range s.Checksums {
		b := part(c.InRSDP)
		b[c.At] = 0
		b[c.At] = checksum(b[c.Start : c.Start+c.Length])
	}
}

package smbios

import (
	"cmp"
	"encoding/binary"
)

// Machine holds everything that the tables describe.
type Machine struct {
	Identity Identity
	CPUs     int
	Memory   []Range // the RAM ranges
	UEFI     bool
}

// Range is a range of guest-physical memory, in bytes.
type Range struct{ Base, Size uint64 }

// EntryBytes is the size of the entry point.
const EntryBytes = 31

// The structure types, and their handles.
const (
	typeBIOS, handleBIOS         = 0, 0x0000
	typeSystem, handleSystem     = 1, 0x0100
	typeBoard, handleBoard       = 2, 0x0200
	typeChassis, handleChassis   = 3, 0x0300
	typeProcessor, handleCPU     = 4, 0x0400
	typeMemoryArray, handleArray = 16, 0x1000
	typeMemory, handleMemory     = 17, 0x1100
	typeMapped, handleMapped     = 19, 0x1300 // one handle for each range
	typeBoot, handleBoot         = 32, 0x2000
	typeEnd, handleEnd           = 127, 0x7f00
)

const none = 0xffff // no handle

// structure is an SMBIOS structure being built.
type structure struct {
	b       []byte // header and formatted part
	strings []string
}

func begin(kind byte, handle uint16) *structure {
	return &structure{b: binary.LittleEndian.AppendUint16([]byte{kind, 0}, handle)}
}

func (s *structure) u8(v ...byte) *structure { s.b = append(s.b, v...); return s }

func (s *structure) u16(v ...uint16) *structure {
	for _, n := range v {
		s.b = binary.LittleEndian.AppendUint16(s.b, n)
	}
	return s
}

func (s *structure) u32(v uint32) *structure {
	s.b = binary.LittleEndian.AppendUint32(s.b, v)
	return s
}
func (s *structure) u64(v uint64) *structure {
	s.b = binary.LittleEndian.AppendUint64(s.b, v)
	return s
}

// text appends the indexes of strings. 0 stands for an empty one.
func (s *structure) text(texts ...string) *structure {
	for _, t := range texts {
		if t == "" {
			s.b = append(s.b, 0)
			continue
		}
		s.strings = append(s.strings, t)
		s.b = append(s.b, byte(len(s.strings)))
	}
	return s
}

// tables is a sequence of structures.
type tables struct {
	b              []byte
	count, largest int
}

func (t *tables) add(s *structure) {
	s.b[1] = byte(len(s.b))
	at := len(t.b)
	t.b = append(t.b, s.b...)
	for _, text := range s.strings {
		t.b = append(append(t.b, text...), 0)
	}
	if len(s.strings) == 0 {
		t.b = append(t.b, 0)
	}
	t.b = append(t.b, 0)
	t.count, t.largest = t.count+1, max(t.largest, len(t.b)-at)
}

// Tables builds the entry point and the tables, which will be at the given address. The result is the same on both
// hosts of a pair.
func (m Machine) Tables(at uint32) (entry, table []byte) {
	var t tables
	m.system(&t)
	m.hardware(&t)
	t.add(begin(typeEnd, handleEnd))

	le := binary.LittleEndian
	e := make([]byte, EntryBytes)
	copy(e, "_SM_")
	e[5], e[6], e[7] = EntryBytes, 2, 8
	le.PutUint16(e[8:], uint16(t.largest))
	copy(e[16:], "_DMI_")
	le.PutUint16(e[22:], uint16(len(t.b)))
	le.PutUint32(e[24:], at)
	le.PutUint16(e[28:], uint16(t.count))
	e[30] = 0x28
	e[21] = checksum(e[16:])
	e[4] = checksum(e)
	return e, t.b
}

// checksum returns the byte that makes the sum of all bytes zero.
func checksum(b []byte) (sum byte) {
	for _, c := range b {
		sum -= c
	}
	return sum
}

// system adds the structures that identify the machine.
func (m Machine) system(t *tables) {
	const (
		segment         = 0xe800 // a BIOS of 96 KiB, as with QEMU
		notSupported    = 1 << 3 // there are no other characteristics
		virtual         = 1 << 4
		uefi            = 1 << 3
		powerSwitch     = 6
		hosting         = 1 << 0
		motherboard     = 0x0a
		other, safe     = 1, 3
		noController    = 0xff
		noSecurityKnown = 2
	)
	i := m.Identity
	uuid, _ := ParseUUID(i.UUID) // zero if there is none
	wire := uuid.Swapped()
	made := cmp.Or(i.Manufacturer, manufacturer)
	flags := byte(virtual)
	if m.UEFI {
		flags |= uefi
	}
	t.add(begin(typeBIOS, handleBIOS).text(cmp.Or(i.BIOSVendor, manufacturer), cmp.Or(i.BIOSVersion, version)).u16(segment).
		text(cmp.Or(i.BIOSDate, biosDate)).u8(0).u64(notSupported).u8(0, flags, 0, 0, noController, noController))
	t.add(begin(typeSystem, handleSystem).text(made, cmp.Or(i.Product, product), cmp.Or(i.Version, version), cmp.Or(i.Serial, i.UUID)).
		u8(wire[:]...).u8(powerSwitch).text(i.SKU, cmp.Or(i.Family, product)))
	t.add(begin(typeBoard, handleBoard).text(cmp.Or(i.BoardManufacturer, made), cmp.Or(i.BoardProduct, i.Product, product), i.BoardVersion, i.BoardSerial, i.BoardAsset).
		u8(hosting, 0).u16(handleChassis).u8(motherboard, 0))
	t.add(begin(typeChassis, handleChassis).text(cmp.Or(i.ChassisManufacturer, made)).u8(other).text(i.ChassisVersion, i.ChassisSerial, i.ChassisAsset).
		u8(safe, safe, safe, noSecurityKnown).u32(0).u8(0, 0, 0, 0).text(i.ChassisSKU))
}

// hardware adds the CPUs and memory. A guest sees one socket.
func (m Machine) hardware(t *tables) {
	const (
		central, unknown  = 3, 2
		enabled           = 0x41 // the socket is populated
		otherUpgrade      = 1
		is64Bit           = 1 << 2
		other, systemRAM  = 1, 3
		multiBitECC       = 6
		noError           = 0xfffe
		dimm, ram, synced = 9, 7, 1 << 7
		extended          = 0x7fff     // the size is in the extended field
		extendedKiB       = 0x80000000 // likewise
	)
	cores := byte(min(m.CPUs, 255))
	t.add(begin(typeProcessor, handleCPU).text("CPU 0").u8(central, unknown).text(manufacturer).u64(0).text(version).u8(0).u16(0, 0, 0).u8(enabled, otherUpgrade).
		u16(none, none, none).u8(0, 0, 0, cores, cores, cores).u16(is64Bit, unknown))

	var size uint64
	for _, r := range m.Memory {
		size += r.Size
	}
	kib := uint32(extendedKiB)
	if size>>10 < extendedKiB {
		kib = uint32(size >> 10)
	}
	array := begin(typeMemoryArray, handleArray).u8(other, systemRAM, multiBitECC).u32(kib).u16(noError, 1)
	if kib == extendedKiB {
		array.u64(size)
	} else {
		array.u64(0)
	}
	t.add(array)
	mib, more := (size+1<<20-1)>>20, uint32(0)
	if mib >= extended {
		mib, more = extended, uint32(mib)
	}
	t.add(begin(typeMemory, handleMemory).u16(handleArray, noError, none, none, uint16(mib)).u8(dimm, 0).text("DIMM 0", "").u8(ram).u16(synced, 0).
		text(manufacturer, "", "", "").u8(0).u32(more).u16(0, 0, 0, 0))
	for n, r := range m.Memory {
		first, last := r.Base>>10, (r.Base+r.Size)>>10-1
		s := begin(typeMapped, handleMapped+uint16(n))
		if last < 0xffff_ffff {
			s.u32(uint32(first)).u32(uint32(last)).u16(handleArray).u8(1).u64(0).u64(0)
		} else {
			s.u32(0xffff_ffff).u32(0xffff_ffff).u16(handleArray).u8(1).u64(r.Base).u64(r.Base + r.Size - 1)
		}
		t.add(s)
	}
	t.add(begin(typeBoot, handleBoot).u8(0, 0, 0, 0, 0, 0, 0))
}

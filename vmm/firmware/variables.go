package firmware

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"unicode/utf16"
)

// OVMF keeps its variables as a log in the first part of the flash memory (EDK II, VariableFormat.h). A variable that
// changes is appended, and its earlier record is marked as deleted.
const (
	storeAt     = 0x48 // after the volume header
	storeHeader = 28   // GUID, size u32, format u8, state u8, padding
	spareAt     = 0x4_2000

	// A record has: mark u16, state u8, padding u8, attributes u32, count u64, time, key u32, size of the name u32,
	// size of the data u32, GUID. The name and the data follow.
	recordHeader = 60
	recordMark   = 0x55aa
	recordAlign  = 4

	stateAdded        = 0x3f
	stateInTransition = 0x3e // its successor is being written
	stateDeleted      = 0x3c
	stateUnwritten    = 0xff
)

// Attributes of variables (UEFI 2.10, 8.2.1).
const (
	attrBoot   = 0x03            // non-volatile, and visible until an operating system has started
	attrSigned = attrBoot | 0x24 // also visible at run time, and changed only with a signature
)

// guid is a GUID in its in-memory byte order.
type guid [16]byte

func parseGUID(text string) guid {
	b, _ := hex.DecodeString(strings.ReplaceAll(text, "-", "")) // constants only
	slices.Reverse(b[:4])
	slices.Reverse(b[4:6])
	slices.Reverse(b[6:8])
	return guid(b)
}

var signedStore = parseGUID("aaf32c78-947b-439a-a180-2e144ec37792")

// variable identifies a UEFI variable.
type variable struct {
	vendor guid
	name   string
}

// key returns its GUID and name as stored in a record.
func (v variable) key() []byte {
	b := slices.Clone(v.vendor[:])
	for _, c := range utf16.Encode([]rune(v.name + "\x00")) {
		b = binary.LittleEndian.AppendUint16(b, c)
	}
	return b
}

// record is an entry of the log. Its slices point into the flash memory.
type record struct{ header, key, data []byte }

// variables is the variable store of a flash memory.
type variables struct {
	records []record
	free    []byte
}

var errNoVariables = errors.New("the guest's firmware variables are damaged, or of a kind that has no Secure Boot: restore the guest from a backup, or go without Secure Boot")

// openVariables reads the log in the first VarsSize bytes of a flash memory.
func openVariables(vars []byte) (*variables, error) {
	le := binary.LittleEndian
	size := int(le.Uint32(vars[storeAt+len(guid{}):]))
	if !isVolume(vars) || guid(vars[storeAt:]) != signedStore || size < storeHeader || size > spareAt-storeAt {
		return nil, errNoVariables
	}
	s := &variables{free: vars[storeAt+storeHeader : storeAt+size]}
	for len(s.free) >= recordHeader && le.Uint16(s.free) == recordMark {
		name, data := int(le.Uint32(s.free[36:])), int(le.Uint32(s.free[40:]))
		if s.free[2] == stateUnwritten || name == 1<<32-1 || data == 1<<32-1 { // power failed while the header was written
			name, data = 0, 0
		}
		if !s.appendRecord(name, data) {
			return nil, errNoVariables
		}
	}
	return s, nil
}

// appendRecord turns the first free bytes into a record. It returns false if there are too few.
func (s *variables) appendRecord(name, data int) bool {
	b, end := s.free, recordHeader+name+data
	if end > len(b) {
		return false
	}
	s.records = append(s.records, record{b[:recordHeader], b[recordHeader-len(guid{}) : recordHeader+name], b[recordHeader+name : end]})
	s.free = b[min(len(b), (end+recordAlign-1)&^(recordAlign-1)):]
	return true
}

// live returns the valid records of a variable, oldest first.
func (s *variables) live(v variable) (all []record) {
	key := v.key()
	for _, r := range s.records {
		if state := r.header[2]; (state == stateAdded || state == stateInTransition) && bytes.Equal(r.key, key) {
			all = append(all, r)
		}
	}
	return all
}

// get returns a variable's value as a slice of the flash memory, or nil.
func (s *variables) get(v variable) []byte {
	if all := s.live(v); len(all) > 0 {
		return all[len(all)-1].data
	}
	return nil
}

// set gives a variable a value.
func (s *variables) set(v variable, attributes uint32, data []byte) error {
	if had := s.get(v); len(had) == len(data) {
		copy(had, data)
		return nil
	}
	key, earlier := v.key(), s.live(v)
	name := len(key) - len(guid{})
	if !s.appendRecord(name, len(data)) {
		return errors.New("the guest's firmware has no space for the Secure Boot keys: start the guest once without Secure Boot, so that the firmware reclaims space")
	}
	r, le := s.records[len(s.records)-1], binary.LittleEndian
	clear(r.header)
	le.PutUint16(r.header, recordMark)
	r.header[2] = stateAdded
	le.PutUint32(r.header[4:], attributes)
	if attributes == attrSigned { // 1 January 2010: an update must have a later timestamp, and Microsoft dates all of its own in March of that year
		le.PutUint16(r.header[16:], 2010)
		r.header[18], r.header[19] = 1, 1
	}
	le.PutUint32(r.header[36:], uint32(name))
	le.PutUint32(r.header[40:], uint32(len(data)))
	copy(r.key, key)
	copy(r.data, data)
	for _, r := range earlier {
		r.header[2] = stateDeleted
	}
	return nil
}

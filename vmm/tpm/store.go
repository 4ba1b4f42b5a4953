package tpm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// The TPM's part of the disk has three slots. The permanent state alternates between the first two, so that a power
// loss leaves one of them intact. The third holds the volatile state, which is valid only together with a checkpoint. A
// slot holds, little-endian:
//
//	crc32c u32 of all that follows, length u32, serial number u64, data
const (
	// StateBytes is the size of that part.
	StateBytes = 1 << 20

	slotBytes    = 256 << 10
	slotHeader   = 16
	volatileSlot = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// File is a mirrored disk.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64
}

// slot is the decoded content of a slot.
type slot struct {
	serial  uint64
	data    []byte // nil if the slot is empty or corrupt
	written bool
}

func (t *CRB) readSlot(n int) (s slot, err error) {
	le, at := binary.LittleEndian, t.cfg.Offset+int64(n)*slotBytes
	b := make([]byte, slotHeader)
	if _, err := t.cfg.File.ReadAt(b, at); err != nil {
		return s, fmt.Errorf("read the state of the guest's TPM: %w", err)
	}
	s.written = len(bytes.Trim(b, "\x00")) > 0
	length := le.Uint32(b[4:])
	if length == 0 || length > MaxPartBytes {
		return s, nil
	}
	b = append(b, make([]byte, length)...)
	if _, err := t.cfg.File.ReadAt(b[slotHeader:], at+slotHeader); err != nil {
		return s, fmt.Errorf("read the state of the guest's TPM: %w", err)
	}
	if le.Uint32(b) == crc32.Checksum(b[4:], castagnoli) {
		s.serial, s.data = le.Uint64(b[8:]), b[slotHeader:]
	}
	return s, nil
}

// writeSlot writes a slot to the file and reports it through Output. It is reported even if the local write fails, so
// that the replica's copy gets it.
func (t *CRB) writeSlot(n int, data []byte) error {
	le, at := binary.LittleEndian, t.cfg.Offset+int64(n)*slotBytes
	b := le.AppendUint32(make([]byte, 4, slotHeader+len(data)), uint32(len(data)))
	b = append(le.AppendUint64(b, t.serial), data...)
	le.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	_, err := t.cfg.File.WriteAt(b, at)
	t.p.Output().DiskWritten(t.cfg.Disk, at, b)
	return err
}

// ErrDamaged means that the disk does not hold a valid TPM state. The TPM is never silently replaced by a new one,
// which would have none of the guest's keys.
var ErrDamaged = errors.New("the state of the guest's TPM is damaged")

// load reads the state from the file.
func (t *CRB) load() error {
	var slots [3]slot
	for n := range slots {
		var err error
		if slots[n], err = t.readSlot(n); err != nil {
			return err
		}
	}
	t.durable = 1 // so that the first state goes into slot 0
	if slots[0].serial > slots[1].serial {
		t.durable = 0
	}
	newest := slots[t.durable]
	if newest.data == nil && slots[1].written { // otherwise the very first write was torn, and the guest never saw its response
		return fmt.Errorf("%w: start the guest from the other host's copy, or restore it from a backup", ErrDamaged)
	}
	t.state, t.serial = State{Permanent: newest.data}, newest.serial
	if t.power == powerNew {
		return nil
	}
	if t.state.Volatile = slots[volatileSlot].data; t.state.sum() != t.sum {
		return fmt.Errorf("%w: it is not that of the guest's memory. The TPM fails until the guest boots again", ErrDamaged)
	}
	return nil
}

// store writes a new state to the file. changed is true if the file must be synced.
func (t *CRB) store(s State) (changed bool, err error) {
	if changed = t.writeFailed || !bytes.Equal(s.Permanent, t.state.Permanent); changed {
		t.serial++
		err = t.writeSlot(1-t.durable, s.Permanent)
	}
	t.state, t.sum, t.power = s, s.sum(), powerOn
	return changed, errors.Join(err, t.writeSlot(volatileSlot, s.Volatile))
}

func (s State) sum() uint32 {
	return crc32.Update(crc32.Checksum(s.Permanent, castagnoli), castagnoli, s.Volatile)
}

// CopyRange reports n bytes at an offset of the disk through Output.DiskWritten, in order with the TPM's own writes.
// The caller holds the device lock.
func (t *CRB) CopyRange(offset, n int64) error {
	if at := offset - t.cfg.Offset; at < 0 || n < 0 || at > StateBytes || n > StateBytes-at {
		return fmt.Errorf("copy %d bytes at %d of the TPM's state, which has %d", n, at, StateBytes)
	}
	for end := offset + n; offset < end; offset += slotBytes {
		b := make([]byte, min(slotBytes, end-offset))
		if _, err := t.cfg.File.ReadAt(b, offset); err != nil {
			return fmt.Errorf("copy the TPM's state: %w", err)
		}
		t.p.Output().DiskWritten(t.cfg.Disk, offset, b)
	}
	return nil
}

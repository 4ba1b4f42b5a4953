package firmware

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Sizes of the flash memory's two parts in OVMF's 4 MiB build, in bytes.
const (
	VarsSize = 0x8_4000 // variables, from platform.FlashBase on
	CodeSize = platform.FlashSize - VarsSize
)

// Commands, status bits and identifiers (28F640J3, tables 5 and 7; the device is 8 bits wide).
const (
	cmdReadArray    = 0xff
	cmdReadID       = 0x90
	cmdQuery        = 0x98
	cmdReadStatus   = 0x70
	cmdClearStatus  = 0x50
	cmdErase        = 0x20
	cmdEraseConfirm = 0xd0
	cmdProgram      = 0x40
	cmdProgramAlt   = 0x10

	statusReady        = 1 << 7
	statusEraseError   = 1 << 5
	statusProgramError = 1 << 4

	idMaker  = 0x89
	idDevice = 0x18

	blockSize = 4096 // the erase block size that OVMF and its variable store assume
)

// mode determines what a read of the flash memory returns.
type mode uint8

const (
	modeArray mode = iota
	modeStatus
	modeID
	modeQuery
	modes
)

// BlockFile stores the flash memory's contents: the first platform.FlashSize bytes of a mirrored disk.
type BlockFile interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64
}

// FlashConfig describes the flash memory.
type FlashConfig struct {
	File BlockFile
	Disk int // its number, as in Output.DiskWritten
	// Failed is called, with the device lock held, for each failed access to the file: "write" or "flush", and the byte
	// range. The guest sees the error in the status register, which firmware ignores.
	Failed func(op string, offset, bytes int64, err error)
}

// Flash is the flash memory below 4 GiB: variables, which the guest can write, and firmware code, which it can't. The
// guest reads and executes all of it without an exit, and only its writes trap.
//
// Programmed bytes reach the file with the guest's next other command, at the latest when it returns to read mode, and
// are durable then. Until then up to blockSize bytes are part of the device's state.
type Flash struct {
	p      platform.Platform
	file   BlockFile
	disk   int
	failed func(op string, offset, bytes int64, err error)

	view  []byte // what the guest reads: array, or in other modes the repeated response
	array []byte // the contents

	mode    mode
	status  byte
	pending byte // the first byte of a two-byte command, or 0

	at       uint32 // offset of the programmed bytes that are not in the file yet
	bytes    []byte
	unsynced bool // the file has writes that are not durable

	shown response // what the view of the variables holds

	keepsCode, hasCode bool // see KeepCode
}

// NewFlash creates the flash memory. It is empty until Activate.
func NewFlash(p platform.Platform, c FlashConfig) (*Flash, error) {
	if size := c.File.Size(); size < platform.FlashSize {
		return nil, fmt.Errorf("the firmware's file has %d bytes, flash memory has %d", size, platform.FlashSize)
	}
	if c.Failed == nil {
		c.Failed = func(string, int64, int64, error) {}
	}
	view, err := unix.Mmap(-1, 0, platform.FlashSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes of flash memory: %w", platform.FlashSize, err)
	}
	f := &Flash{p: p, file: c.File, disk: c.Disk, failed: c.Failed, view: view, array: make([]byte, platform.FlashSize)}
	if err := p.MMIO().Map(platform.FlashBase, platform.FlashSize, (*flashBus)(f)); err != nil {
		return nil, errors.Join(fmt.Errorf("map the flash memory: %w", err), f.Close())
	}
	return f, nil
}

// Memory returns the memory to map at platform.FlashBase. The mapping must trap the guest's writes.
func (f *Flash) Memory() []byte { return f.view }

// Close frees the memory, which must no longer be mapped into a machine.
func (f *Flash) Close() error {
	if f.view == nil {
		return nil
	}
	err := unix.Munmap(f.view)
	f.view = nil
	return err
}

// Activate implements platform.Activator. It loads the file's contents, plus the bytes that had not reached it.
func (f *Flash) Activate() error {
	fresh := f.array
	if f.hasCode {
		fresh = fresh[:VarsSize]
	}
	if _, err := f.file.ReadAt(fresh, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the firmware and its variables: %w", err)
	}
	copy(f.array[f.at:], f.bytes)
	copy(f.view, fresh)
	f.shown, f.hasCode = response{}, f.keepsCode
	f.updateView()
	return nil
}

// KeepCode sets whether activations after the next one read only the variables. It is for a machine that is loaded
// repeatedly with states of one guest, whose code changes only at a cold boot.
func (f *Flash) KeepCode(on bool) { f.keepsCode, f.hasCode = on, false }

// Reset implements platform.Resetter. Programmed data persists, as in real flash memory.
func (f *Flash) Reset() {
	f.sync()
	f.mode, f.pending, f.status = modeArray, 0, statusReady
	f.updateView()
}

// flashBus handles the guest's accesses. Reads arrive only from instructions that KVM emulates.
type flashBus Flash

func (b *flashBus) Read(off uint64, data []byte) { copy(data, b.view[off:]) }

func (b *flashBus) Write(off uint64, data []byte) {
	f := (*Flash)(b)
	for i, v := range data { // the device is 8 bits wide
		if at := uint32(off) + uint32(i); at < VarsSize {
			f.write(at, v)
		}
	}
}

func (f *Flash) write(at uint32, v byte) {
	first := f.pending
	f.pending = 0
	switch {
	case first == cmdProgram:
		f.program(at, v)
	case first == cmdErase && v == cmdEraseConfirm:
		f.erase(at)
	case first == cmdErase:
		f.status |= statusEraseError | statusProgramError
	default:
		f.command(v)
	}
	f.updateView()
}

func (f *Flash) command(v byte) {
	switch v {
	case cmdProgram, cmdProgramAlt:
		f.pending, f.mode = cmdProgram, modeStatus
		return
	case cmdErase:
		f.pending, f.mode = cmdErase, modeStatus
	case cmdReadStatus:
		f.mode = modeStatus
	case cmdClearStatus:
		// A real device keeps its ready bit. QEMU's does not, and OVMF detects flash memory by that.
		f.mode, f.status = modeArray, 0
	case cmdReadID:
		f.mode = modeID
	case cmdQuery:
		f.mode = modeQuery
	default: // cmdReadArray, and invalid commands
		f.mode = modeArray
		f.sync()
	}
	f.flush()
}

// program writes one byte. A real device can only clear bits, so firmware erases first. But QEMU's also sets them, and
// whatever runs there must run here.
func (f *Flash) program(at uint32, v byte) {
	if n := uint32(len(f.bytes)); n == blockSize || n > 0 && at != f.at+n {
		f.flush()
	}
	if len(f.bytes) == 0 {
		f.at = at
	}
	f.bytes = append(f.bytes, v)
	f.array[at] = v
	f.status |= statusReady
}

// erase sets all bits of a block.
func (f *Flash) erase(at uint32) {
	f.flush()
	at &^= blockSize - 1
	block := f.array[at : at+blockSize]
	for i := range block {
		block[i] = 0xff
	}
	f.store(at, block)
	f.status |= statusReady
}

// Forget drops the programmed bytes that have not reached the file, as a power cut does.
func (f *Flash) Forget() { f.at, f.bytes, f.unsynced, f.hasCode = 0, f.bytes[:0], false, false }

// flush writes the programmed bytes to the file.
func (f *Flash) flush() {
	if len(f.bytes) > 0 {
		f.store(f.at, f.bytes)
		f.at, f.bytes = 0, f.bytes[:0]
	}
}

// store writes to the file and reports the write for replication, even if it fails: the replica's copy must have what
// the guest sees.
func (f *Flash) store(at uint32, data []byte) {
	if _, err := f.file.WriteAt(data, int64(at)); err != nil {
		f.status |= statusProgramError
		f.failed("write", int64(at), int64(len(data)), err)
	}
	f.unsynced = true
	f.p.Output().DiskWritten(f.disk, int64(at), append([]byte(nil), data...))
}

// sync makes all of the guest's writes durable.
func (f *Flash) sync() {
	f.flush()
	if !f.unsynced {
		return
	}
	f.unsynced = false
	if err := f.file.Sync(); err != nil {
		f.status |= statusProgramError
		f.failed("flush", 0, 0, err)
	}
}

// copyPiece is how many bytes CopyRange reports at once.
const copyPiece = 256 << 10

// CopyRange reports n bytes at offset through Output.DiskWritten, in order with the guest's own writes. The caller
// holds the device lock.
func (f *Flash) CopyRange(offset, n int64) error {
	if size := int64(platform.FlashSize); offset < 0 || n < 0 || offset > size || n > size-offset {
		return fmt.Errorf("copy %d bytes at %d of the firmware, which has %d", n, offset, size)
	}
	f.flush()
	for end := offset + n; offset < end; {
		piece := min(copyPiece, end-offset)
		f.p.Output().DiskWritten(f.disk, offset, append([]byte(nil), f.array[offset:offset+piece]...))
		offset += piece
	}
	return nil
}

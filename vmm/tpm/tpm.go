// Package tpm implements a guest's TPM 2.0 device: its registers and the storage of its state. An Engine executes the
// commands.
//
// All state is stored in a mirrored disk, and is written there before the guest sees a command's response. So it is
// part of the same epoch, and of every copy of the disks. A checkpoint holds only the registers, and the engine keeps
// nothing that could be lost.
package tpm

import (
	"encoding/binary"
	"errors"
)

// State is the complete state of a TPM, in its engine's format. The bytes must not be modified.
type State struct {
	// Permanent survives a power loss: seeds, persistent keys, indices. It is empty if the TPM has not been
	// manufactured yet.
	Permanent []byte
	// Volatile does not: PCRs, sessions, loaded keys. It is empty right after power-on.
	Volatile []byte
}

// Engine executes TPM commands.
type Engine interface {
	// Execute applies a command to a state, and returns the new state and the response within a bounded time. Without a
	// command, it only checks that it can use the state.
	Execute(from State, command []byte) (to State, response []byte, err error)
}

// ErrUnusable is an Engine error that is not specific to a command: the engine does not run, or rejects the state.
var ErrUnusable = errors.New("this host can't run the guest's TPM")

// Limits, in bytes.
const (
	HeaderBytes = 10    // of a command or a response: tag u16, size u32, code u32, big-endian
	BufferBytes = 0xf80 // of a whole command or response
	// MaxPartBytes bounds each part of a State. A libtpms TPM with full memory needs less than 200 KiB.
	MaxPartBytes = slotBytes - slotHeader
)

// Tags, and the response codes that the device itself returns (TPM 2.0 Library, part 2, 6.6 and 6.9).
const (
	tagNoSessions = 0x8001
	tagSessions   = 0x8002

	codeBadTag      = 0x01e
	codeFailure     = 0x101
	codeCommandSize = 0x142
)

// shutdown is TPM2_Shutdown(TPM_SU_CLEAR).
var shutdown = []byte{0x80, 0x01, 0, 0, 0, 12, 0, 0, 0x01, 0x45, 0, 0}

// errorResponse returns a response that holds only a code.
func errorResponse(code uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{0x80, 0x01, 0, 0, 0, HeaderBytes}, code)
}

// parseCommand returns the command at the start of buffer, or the code with which to reject it. An engine must get only
// well-formed commands, because swtpm interprets other bytes as its own control commands.
func parseCommand(buffer *[BufferBytes]byte) (command []byte, code uint32) {
	tag, size := binary.BigEndian.Uint16(buffer[:]), binary.BigEndian.Uint32(buffer[2:])
	switch {
	case tag != tagNoSessions && tag != tagSessions:
		return nil, codeBadTag
	case size < HeaderBytes || size > BufferBytes:
		return nil, codeCommandSize
	}
	return append([]byte(nil), buffer[:size]...), 0
}

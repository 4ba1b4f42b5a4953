package tpm

import (
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Registers and their bits (TCG PC Client Platform TPM Profile 1.05, 6.5.3).
const (
	regLocalityState   = 0x00
	regLocalityControl = 0x08
	regLocalityStatus  = 0x0c
	regInterface       = 0x30
	regVendor          = 0x34
	regRequest         = platform.TPMControl
	regStatus          = 0x44
	regCancel          = 0x48
	regStart           = 0x4c
	regCommandSize     = 0x58
	regCommandAddress  = 0x5c
	regResponseSize    = 0x64
	regResponseAddress = 0x68
	regBuffer          = platform.TPMSize - BufferBytes

	stateNoLaunch = 1 << 0 // there has been no dynamic launch
	stateAssigned = 1 << 1
	stateValid    = 1 << 7

	controlRequest    = 1 << 0
	controlRelinquish = 1 << 1
	requestReady      = 1 << 0
	requestIdle       = 1 << 1
	statusIdle        = 1 << 1

	// CRB interface version 1 only, with 64-byte transfers and only locality 0.
	interfaceCRB = 1 | 1<<4 | 3<<11 | 1<<14 | 1<<17
	vendorIBM    = 1<<16 | 0x1014 // as libtpms reports
)

// power describes the validity of the volatile state.
type power uint8

const (
	powerNew   power = iota // there is none
	powerOn                 // it is current
	powerReset              // it predates a reset
	numPowerStates
)

// Config describes a TPM.
type Config struct {
	Engine Engine
	// File holds the TPM's StateBytes, starting at Offset. Disk is its index, as in Output.DiskWritten.
	File   File
	Offset int64
	Disk   int
	// Failed is called with the cause when the guest gets a TPM failure response. DiskFailed is called when a "write"
	// or "flush" of the file fails. If it returns true, the command does not complete here, but only in a machine
	// restored from a checkpoint. Both may be nil, and are called without the device lock.
	Failed     func(error)
	DiskFailed func(op string, err error) (hold bool)
}

// CRB is a TPM with a command response buffer interface. Commands run concurrently with the vCPUs and never delay a
// checkpoint: a command has no effect until its state is stored, and a machine restored from before that executes it
// again.
type CRB struct {
	p   platform.Platform
	cfg Config

	granted, ready, cancel bool
	busy                   bool // the guest has started a command and is waiting for it
	buffer                 [BufferBytes]byte
	used                   int // the rest of the buffer is zero
	power                  power
	sum                    uint32 // checksum of the state, unless power is powerNew

	loaded      bool  // the state has been read from the file since the registers were restored
	loadErr     error // the error from that read
	state       State
	serial      uint64 // serial number of the permanent state
	durable     int    // the slot with the last durable permanent state
	writeFailed bool   // storing a later one has failed

	active     bool
	working    bool       // a worker is running
	answered   bool       // the response is in the buffer, waiting for the sync
	generation uint64     // incremented to invalidate the worker's result
	wake       *sync.Cond // wakes the worker
}

// New creates a TPM.
func New(p platform.Platform, c Config) (*CRB, error) {
	if size := c.File.Size(); size < c.Offset+StateBytes {
		return nil, fmt.Errorf("its file has %d bytes, and needs %d", size, c.Offset+StateBytes)
	}
	if c.Failed == nil {
		c.Failed = func(error) {}
	}
	if c.DiskFailed == nil {
		c.DiskFailed = func(string, error) bool { return false }
	}
	t := &CRB{p: p, cfg: c, wake: sync.NewCond(p)}
	return t, p.MMIO().Map(platform.TPMBase, platform.TPMSize, (*crbBus)(t))
}

// crbBus handles the guest's accesses. Windows reads single bytes of registers.
type crbBus CRB

func (b *crbBus) Read(off uint64, data []byte) {
	t := (*CRB)(b)
	for i := range data {
		if at := int(off) + i; at >= regBuffer {
			data[i] = t.buffer[at-regBuffer]
		} else {
			data[i] = byte(t.register(at&^3) >> (at & 3 * 8))
		}
	}
}

func (b *crbBus) Write(off uint64, data []byte) {
	t := (*CRB)(b)
	for i, v := range data {
		switch at := int(off) + i; {
		case at < regBuffer:
			t.control(at, v)
		case !t.busy:
			t.buffer[at-regBuffer], t.used = v, max(t.used, at-regBuffer+1)
		}
	}
}

func bit(is bool, v uint32) uint32 {
	if is {
		return v
	}
	return 0
}

func (t *CRB) register(at int) uint32 {
	switch at {
	case regLocalityState:
		return stateNoLaunch | stateValid | bit(t.granted, stateAssigned)
	case regLocalityStatus:
		return bit(t.granted, 1)
	case regInterface:
		return interfaceCRB
	case regVendor:
		return vendorIBM
	case regStatus:
		return bit(!t.ready, statusIdle)
	case regCancel:
		return bit(t.cancel, 1)
	case regStart:
		return bit(t.busy, 1)
	case regCommandSize, regResponseSize:
		return BufferBytes
	case regCommandAddress, regResponseAddress:
		return platform.TPMBase + regBuffer
	}
	return 0
}

// control handles a byte written to a register. All writable bits are in a register's first byte.
func (t *CRB) control(at int, v byte) {
	switch at {
	case regLocalityControl:
		t.granted = v&controlRequest != 0 || t.granted && v&controlRelinquish == 0
	case regRequest:
		t.ready = v&requestReady != 0 || t.ready && v&requestIdle == 0
	case regCancel: // a TPM may still finish the command
		t.cancel = v&1 != 0
	case regStart:
		if v&1 != 0 && !t.busy {
			t.busy = true
			t.kick()
		}
	}
}

// respond puts a response into the buffer.
func (t *CRB) respond(response []byte) {
	clear(t.buffer[:t.used])
	t.used = copy(t.buffer[:], response)
}

// PowerOn prepares the TPM for a cold boot. It returns an error if the guest would have no working TPM. used is true if
// the TPM has a permanent state. The caller holds the device lock.
func (t *CRB) PowerOn() (used bool, err error) {
	t.Reset()
	t.power = powerNew
	if err := t.load(); err != nil {
		return false, err
	}
	t.loaded, t.loadErr = true, nil
	_, _, err = t.cfg.Engine.Execute(t.state, nil)
	return t.state.Permanent != nil, err
}

// Activate implements platform.Activator. It does not wait for the engine, and a failed TPM does not keep the guest
// from running.
func (t *CRB) Activate() error {
	if !t.loaded {
		t.loaded, t.loadErr = true, t.load()
	}
	t.active = true
	t.kick()
	return nil
}

// Suspend implements platform.Suspender.
func (t *CRB) Suspend() { t.active = false }

// Reset implements platform.Resetter.
func (t *CRB) Reset() {
	t.cancelCommand()
	t.granted, t.ready, t.cancel, t.busy = false, false, false, false
	t.respond(nil)
	if t.loadErr != nil {
		t.loaded, t.power = false, powerNew
	} else if t.power == powerOn {
		t.power = powerReset
	}
}

// Close cancels a running command without waiting for it. The caller holds the device lock.
func (t *CRB) Close() error {
	t.Suspend()
	t.cancelCommand()
	return nil
}

// StateID implements platform.Stateful.
func (t *CRB) StateID() string { return "tpm" }

// StateVersion implements platform.Stateful.
func (t *CRB) StateVersion() uint16 { return 1 }

// SaveState appends granted, ready, cancel and busy u8 each, power u8, the state's checksum u32, and the
// length-prefixed buffer. A command whose state has been written counts as complete, because a host that resumes from
// here first makes its own copy of the disk durable.
func (t *CRB) SaveState(b []byte) []byte {
	for _, is := range [...]bool{t.granted, t.ready, t.cancel, t.busy && !t.answered} {
		b = codec.AppendBool(b, is)
	}
	b = binary.LittleEndian.AppendUint32(append(b, byte(t.power)), t.sum)
	return codec.AppendBytes(b, t.buffer[:t.used])
}

// RestoreState implements platform.Stateful. The TPM's state is read later, by Activate, when the disk matches the
// checkpoint.
func (t *CRB) RestoreState(_ uint16, b []byte) error {
	r := codec.NewReader(b)
	granted, ready, cancel, busy := r.Bool(), r.Bool(), r.Bool(), r.Bool()
	p, sum, buffer := power(r.U8()), r.U32(), r.Bytes(BufferBytes)
	if p >= numPowerStates {
		r.Failf("a TPM whose power is %d", p)
	}
	if err := r.Done(); err != nil {
		return err
	}
	t.cancelCommand()
	t.granted, t.ready, t.cancel, t.busy, t.power, t.sum, t.loaded = granted, ready, cancel, busy, p, sum, false
	t.respond(buffer)
	return nil
}

package pci

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/bus"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Registers of a type 0 header (PCI 3.0, section 6.1).
const (
	regVendor          = 0x00
	regDevice          = 0x02
	regCommand         = 0x04
	regStatus          = 0x06
	regRevision        = 0x08
	regClass           = 0x09
	regCacheLine       = 0x0c
	regBAR             = 0x10
	regSubsystemVendor = 0x2c
	regSubsystem       = 0x2e
	regCapabilities    = 0x34
	regInterruptLine   = 0x3c
	regInterruptPin    = 0x3d
	firstCapability    = 0x40
	configSize         = 0x100

	commandMemory      = 1 << 1
	commandMaster      = 1 << 2
	commandINTxDisable = 1 << 10 // bit 2 of the register's second byte
	commandWritable    = 0x0547  // I/O, memory, bus master, parity, SERR, INTx disable
	statusINTx         = 1 << 3
	statusCapabilities = 1 << 4

	barMemory64 = 0x4
	lastBAR     = 5
)

// Config describes a function.
type Config struct {
	Vendor, Device             uint16
	SubsystemVendor, Subsystem uint16
	Revision                   uint8
	Class                      uint32 // base class, sub-class, interface: 24 bits
	Interrupt                  bool   // the function drives INTA#
}

// Function is one device's configuration space. BARs and capabilities are added before Host.Add; after that, the guest
// controls it.
type Function struct {
	host   *Host
	slot   int
	hidden bool // it has a slot, but is not visible on the bus

	cfg      [configSize]byte // registers
	writable [configSize]byte // bits that the guest may change
	powerOn  [configSize]byte // registers as Host.Add left them
	bars     []*bar
	msix     *MSIX
	hooks    []hook

	capabilityEnd int // where the next capability goes
	lastLink      int // the byte that links to the next capability
	onMaster      func(on bool)
	intx          bool // the device wants its interrupt line high
}

type bar struct {
	index   int  // of the register, 0 to 5
	narrow  bool // 32 bits wide; otherwise 64, using two registers
	size    uint64
	handler bus.Handler
	moved   func(base uint64, mapped bool)
	mapped  bool
	at      uint64 // base address, if mapped
}

// hook replaces the registers [off, off+n) with callbacks.
type hook struct {
	off, n int
	read   func(off int, data []byte)
	write  func(off int, data []byte)
}

// NewFunction returns a function without BARs or capabilities.
func NewFunction(c Config) *Function {
	f := &Function{capabilityEnd: firstCapability, lastLink: regCapabilities}
	le := binary.LittleEndian
	le.PutUint16(f.cfg[regVendor:], c.Vendor)
	le.PutUint16(f.cfg[regDevice:], c.Device)
	f.cfg[regRevision] = c.Revision
	f.cfg[regClass], f.cfg[regClass+1], f.cfg[regClass+2] = byte(c.Class), byte(c.Class>>8), byte(c.Class>>16)
	le.PutUint16(f.cfg[regSubsystemVendor:], c.SubsystemVendor)
	le.PutUint16(f.cfg[regSubsystem:], c.Subsystem)
	le.PutUint16(f.writable[regCommand:], commandWritable)
	f.writable[regCacheLine] = 0xff
	if c.Interrupt {
		f.cfg[regInterruptPin] = 1
		f.writable[regInterruptLine] = 0xff
	}
	return f
}

// AddBAR adds a memory BAR of size bytes, a power of two of at least 4 KiB. It is 64 bits wide, except at index 5. h
// serves the accesses. moved, which may be nil, is called each time the window is mapped or unmapped.
func (f *Function) AddBAR(index int, size uint64, h bus.Handler, moved func(base uint64, mapped bool)) error {
	return f.addBAR(index, index == lastBAR, size, h, moved)
}

// AddBAR32 is AddBAR for a 32-bit BAR.
func (f *Function) AddBAR32(index int, size uint64, h bus.Handler) error {
	return f.addBAR(index, true, size, h, nil)
}

func (f *Function) addBAR(index int, narrow bool, size uint64, h bus.Handler, moved func(base uint64, mapped bool)) error {
	if index < 0 || index > lastBAR || size < 4096 || size > platform.PCIWindowEnd-platform.PCIWindowBase || size&(size-1) != 0 {
		return fmt.Errorf("base address register %d of %#x bytes is not possible", index, size)
	}
	for _, b := range f.bars {
		if index-b.index < 2 && b.index-index < 2 {
			return fmt.Errorf("base address register %d is taken", index)
		}
	}
	if moved == nil {
		moved = func(uint64, bool) {}
	}
	b := &bar{index: index, narrow: narrow, size: size, handler: h, moved: moved}
	b.set(f, 0)
	b.put(&f.writable, ^(size - 1))
	f.bars = append(f.bars, b)
	return nil
}

func (b *bar) set(f *Function, base uint64) {
	if !b.narrow {
		base |= barMemory64
	}
	b.put(&f.cfg, base)
}

func (b *bar) put(registers *[configSize]byte, v uint64) {
	if at := registers[regBAR+4*b.index:]; b.narrow {
		binary.LittleEndian.PutUint32(at, uint32(v))
	} else {
		binary.LittleEndian.PutUint64(at, v)
	}
}

// decoded returns the address at which the BAR's window should be mapped, if any.
func (b *bar) decoded(f *Function) (base uint64, ok bool) {
	base = b.base(f)
	return base, f.cfg[regCommand]&commandMemory != 0 && f.host.validWindow(base, b.size)
}

// base returns the address in the register.
func (b *bar) base(f *Function) uint64 {
	if b.narrow {
		return f.Config(regBAR+4*b.index, 4) &^ 0xf
	}
	return f.Config(regBAR+4*b.index, 8) &^ 0xf
}

// AddCapability adds a capability, made of id, the link and body, and returns its offset. writable is the mask of bits
// in body that the guest may change; it may be shorter than body.
func (f *Function) AddCapability(id uint8, body, writable []byte) (int, error) {
	at := f.capabilityEnd
	end := (at + 2 + len(body) + 3) &^ 3
	if end > configSize {
		return 0, fmt.Errorf("no space for capability %#x in configuration space", id)
	}
	f.cfg[regStatus] |= statusCapabilities
	f.cfg[f.lastLink] = byte(at)
	f.cfg[at] = id
	copy(f.cfg[at+2:], body)
	copy(f.writable[at+2:], writable)
	f.lastLink, f.capabilityEnd = at+1, end
	return at, nil
}

// Hook installs callbacks for the registers [off, off+n). An access that lies only partly in that range reaches neither
// callback.
func (f *Function) Hook(off, n int, read, write func(off int, data []byte)) {
	f.hooks = append(f.hooks, hook{off, n, read, write})
}

// Config returns the current value of n (at most 8) bytes of configuration space, for a device that needs what the
// guest wrote.
func (f *Function) Config(off, n int) uint64 {
	var p [8]byte
	copy(p[:n], f.cfg[off:off+n])
	return binary.LittleEndian.Uint64(p[:])
}

// Slot returns the device's number on bus 0. It is valid after Host.Add.
func (f *Function) Slot() int { return f.slot }

func (f *Function) readConfig(off int, data []byte) {
	for _, h := range f.hooks {
		if off >= h.off && off+len(data) <= h.off+h.n {
			h.read(off-h.off, data)
			return
		}
	}
	for i := range data {
		data[i] = f.register(off + i)
	}
}

func (f *Function) register(off int) byte {
	switch {
	case off >= configSize: // no extended capabilities
		return 0
	case off == regStatus && f.intx:
		return f.cfg[off] | statusINTx
	}
	return f.cfg[off]
}

func (f *Function) writeConfig(off int, data []byte) {
	for _, h := range f.hooks {
		if off < h.off+h.n && h.off < off+len(data) {
			if off >= h.off && off+len(data) <= h.off+h.n {
				h.write(off-h.off, data)
			}
			return
		}
	}
	master := f.Master()
	for i, v := range data {
		if at := off + i; at < configSize {
			f.cfg[at] = f.cfg[at]&^f.writable[at] | v&f.writable[at]
		}
	}
	f.changed()
	if on := f.Master(); on != master && f.onMaster != nil {
		f.onMaster(on)
	}
}

// Master reports whether bus mastering is enabled. Without it, the device accesses no memory and sends no MSI. A kernel
// disables it before it boots another one in its place (kexec), which may reuse the memory of its rings.
func (f *Function) Master() bool { return f.cfg[regCommand]&commandMaster != 0 }

// OnMaster sets a callback for when the guest enables or disables bus mastering. It is not called for a reset or a
// restore.
func (f *Function) OnMaster(fn func(on bool)) { f.onMaster = fn }

// changed updates everything that depends on the registers.
func (f *Function) changed() {
	if f.host == nil {
		return
	}
	f.host.remap()
	if f.msix != nil {
		f.msix.refresh(true)
	}
	f.driveINTx()
}

// SetINTx sets the level that the device requests on its interrupt line. It has no effect while MSI-X is enabled or the
// guest has disabled INTx.
func (f *Function) SetINTx(level bool) {
	f.intx = level
	f.driveINTx()
}

func (f *Function) driveINTx() {
	if f.host == nil || f.cfg[regInterruptPin] == 0 {
		return
	}
	off := f.cfg[regCommand+1]&(commandINTxDisable>>8) != 0 || f.msix != nil && f.msix.Enabled()
	f.host.setLine(f.slot, f.intx && !off)
}

// Save appends the registers and the MSI-X table.
func (f *Function) Save(b []byte) []byte {
	b = append(b, f.cfg[:]...)
	b = codec.AppendBool(b, f.intx)
	if f.msix != nil {
		b = f.msix.save(b)
	}
	return b
}

// Load decodes and validates what Save wrote. apply makes it take effect; the caller runs it after validating the rest
// of its own state.
func (f *Function) Load(r *codec.Reader) (apply func()) {
	var cfg [configSize]byte
	r.ReadInto(cfg[:])
	intx := r.Bool()
	for i := range cfg {
		if (cfg[i]^f.cfg[i])&^f.writable[i] != 0 {
			r.Failf("PCI register %#x holds %#x, which this device can't hold", i, cfg[i])
			break
		}
	}
	var table func()
	if f.msix != nil {
		table = f.msix.load(r)
	}
	return func() {
		f.cfg, f.intx = cfg, intx
		if table != nil {
			table()
			f.msix.refresh(false)
		}
		f.host.remap()
		f.driveINTx()
	}
}

// Reset restores the registers to their values after Host.Add, and the MSI-X table to its initial state. It leaves the
// interrupt line low.
func (f *Function) Reset() {
	f.cfg, f.intx = f.powerOn, false
	if f.msix != nil {
		f.msix.reset()
	}
	f.host.remap()
	f.driveINTx()
}

// Activate sends the pending messages that are not masked.
func (f *Function) Activate() {
	if f.msix != nil {
		f.msix.refresh(true)
	}
}

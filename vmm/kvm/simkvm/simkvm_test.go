package simkvm

import (
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/kvm/simkvm/x86"
)

const (
	codeAddr   = 3 * pageSize
	dataAddr   = 2*pageSize - 2 // accesses cross a page boundary
	deviceAddr = 0xc000_0000
)

// newVCPU returns a vCPU in 64-bit mode with four pages of logged memory.
func newVCPU(t *testing.T) (*vcpu, []byte) {
	m, ram := &vm{}, make([]byte, 4*pageSize)
	m.setMemory(&memoryRegion{flags: memLogDirtyPages, size: uint64(len(ram)), memory: &ram[0]})
	fd, err := m.createVCPU()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { Close(fd) })
	m.vcpus[0].cpu.System.CS.L = 1
	return m.vcpus[0], ram
}

// start runs hexadecimal machine code until the first exit. An OUT instruction follows the code.
func start(t *testing.T, c *vcpu, code string) {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(code, " ", "") + "e680")
	if err != nil {
		t.Fatal(err)
	}
	copy(c.RAM(codeAddr, false), b)
	c.cpu.RIP = codeAddr
	if _, err := c.ioctl(request{number: run}); err != nil {
		t.Fatal(err)
	}
}

// All cases share one vCPU and one address, so a stale decoded block fails them too.
func TestInstructions(t *testing.T) {
	c, ram := newVCPU(t)
	for _, tc := range []struct {
		name, code string
		rax        uint64
		written    string
	}{
		{"lea rax,[rip-0x1007]", "48 8d 05 f9ef ffff", codeAddr - 0x1000, ""},
		{"movsx eax,byte [rsi]", "0f be 06", 0xffff_ff81, ""},
		{"movzx eax,word [rsi+1]", "0f b7 46 01", 0x0302, ""},
		{"cmovne eax,ecx not taken", "39 c9 0f 45 c1", 0xaabb_ccdd, ""},
		{"rol al,0x20", "c0 c0 20", 0x1_aabb_ccdd, ""},
		{"xchg [rsi],eax", "87 06", 0x0403_0281, "ddccbbaa05"},
		{"rep movsb with overlap", "f3 a4", 0x1_aabb_ccdd, "8181818105"},
		{"rep stosb", "f3 aa", 0x1_aabb_ccdd, "81dddddd05"},
	} {
		copy(ram[dataAddr:], []byte{0x81, 2, 3, 4, 5})
		clear(c.vm.slots[0].dirty)
		c.cpu.R = [16]uint64{x86.RAX: 0x1_aabb_ccdd, x86.RCX: 3, x86.RSI: dataAddr, x86.RDI: dataAddr + 1}
		start(t, c, tc.code)
		data, dirty := "8102030405", []uint64{0}
		if tc.written != "" {
			data, dirty = tc.written, []uint64{0b0110}
		}
		if got := hex.EncodeToString(ram[dataAddr:][:5]); c.cpu.R[x86.RAX] != tc.rax || got != data || !slices.Equal(c.vm.slots[0].dirty, dirty) {
			t.Errorf("%s: RAX %#x, memory %s, dirty pages %b", tc.name, c.cpu.R[x86.RAX], got, c.vm.slots[0].dirty)
		}
	}
}

// A checkpoint relies on this to finish a device access without running the guest.
func TestImmediateExitCompletesARead(t *testing.T) {
	c, _ := newVCPU(t)
	c.cpu.R[x86.RAX], c.cpu.R[x86.RSI] = 1, deviceAddr
	start(t, c, "03 06") // add eax,[rsi]
	if c.shared[reasonOffset] != exitMMIO || le.Uint64(c.shared[exitOffset:]) != deviceAddr {
		t.Fatalf("exit: % x", c.shared[:64])
	}
	le.PutUint32(c.shared[exitOffset+8:], 41)
	le.PutUint32(c.shared, immediateExit)
	if _, err := c.ioctl(request{number: run}); err == nil || c.cpu.R[x86.RAX] != 42 || c.cpu.RIP != codeAddr+2 {
		t.Errorf("RAX %d at %#x: %v", c.cpu.R[x86.RAX], c.cpu.RIP, err)
	}
}

func TestTimerFiresOnceAcrossARestore(t *testing.T) {
	const vector, divideBy128, due, restored = 0x31, 0xa, 10 * 128, 1_000_000
	for _, saved := range []uint64{0, due - 1, due, due + 1} {
		var from, to apic
		from.write(apicSpurious, apicEnabled, 0)
		from.write(apicDivide, divideBy128, 0)
		from.write(apicTimer, vector, 0)
		from.write(apicInitialCount, 10, 0)
		to.restore(new(from.save(saved)), restored)
		if _, fired := to.pending(restored); fired != (saved >= due) {
			t.Errorf("saved at %d: fired at once: %t", saved, fired)
		}
		if got, fired := to.pending(restored + due); !fired || got != vector {
			t.Errorf("saved at %d: the interrupt is lost", saved)
		}
		to.acknowledge(vector)
		to.write(apicEOI, 0, restored+due)
		if _, fired := to.pending(2 * restored); fired {
			t.Errorf("saved at %d: it fires twice", saved)
		}
	}
}

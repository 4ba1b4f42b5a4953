package vmm

import (
	"compress/gzip"
	"encoding/binary"
	"io"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/cpu"
)

// releasedState is testdata/released.state.gz: a state that the first released version captured, of two vCPUs, of which the first runs countCode.
func releasedState(t *testing.T) []byte {
	t.Helper()
	f, err := os.Open("testdata/released.state.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	state, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// A replica with this version goes on from such a state while a cluster is being upgraded. A part or a field that is
// new may not keep it from that.
func TestReleasedState(t *testing.T) {
	state := releasedState(t)
	m := newMachine(t, Config{MemoryBytes: 4 << 20, CPUs: 2})
	if e := m.CPU().Events; e != cpu.ExceptionPayload|cpu.TripleFault {
		t.Skipf("needs a KVM that reports all pending events (Linux 6.1): the state was captured on one; this one reports %v", e)
	}
	load(t, m, countCode, nil)
	// It goes on under another CPU than it had, which only a test may do: this host's, at this host's rate.
	machine := section(t, state, "machine")
	binary.LittleEndian.PutUint32(machine[8:], uint32(m.tscKHz))
	binary.LittleEndian.PutUint64(machine[12:], m.digest)
	if err := m.LoadState(seal(state)); err != nil {
		t.Fatal(err)
	}
	for _, v := range m.vcpus {
		if pat, err := getMSR(v.kvm, 0x277); err != nil || pat != 0x0007_0406_0007_0406 {
			t.Errorf("vCPU %d: PAT is %#x (%v)", v.id, pat, err)
		}
	}
	var s vcpuState
	if err := s.decode(section(t, state, "vcpu0"), maxXSAVE); err != nil {
		t.Fatal(err)
	}
	start(t, m)
	eventually(t, "the guest goes on counting", func() bool { return m.peek(guestData) > s.regs.RAX+100 })
}

// A replica with the released version goes on from a state of this one. It refuses a part that it does not know, one that is missing, and one
// in a later version; and a part has to have the length that it expects.
func TestReleasedVersionTakesStates(t *testing.T) {
	type part struct {
		version uint16
		bytes   int
	}
	parts := func(state []byte) map[string]part {
		all := map[string]part{}
		for r := state[8 : len(state)-4]; len(r) > 0; {
			id, h := string(r[1:1+r[0]]), r[1+r[0]:]
			p := part{binary.LittleEndian.Uint16(h), int(binary.LittleEndian.Uint32(h[2:]))}
			r = h[6+p.bytes:]
			if strings.HasPrefix(id, "vcpu") {
				p.bytes = 0 // it varies with the CPU and what the guest does
			}
			all[id] = p
		}
		return all
	}
	_, _, state := snapshot(t, Config{MemoryBytes: 4 << 20, CPUs: 2}, countCode, counts)
	if is, was := parts(state), parts(releasedState(t)); !maps.Equal(is, was) {
		t.Errorf("the parts of a state, by version and length:\n%v\nin the released version\n%v", is, was)
	}
}

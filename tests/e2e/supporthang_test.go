package e2e

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// kernel writes a PVH kernel with these 32-bit instructions at 0x100000.
func (p *planter) kernel(code string) string {
	const entry, noteAt, codeAt = 0x100000, 176, 196
	var b bytes.Buffer
	for _, part := range []any{
		elf.Header64{
			Ident: [16]byte{0x7f, 'E', 'L', 'F', 2, 1, 1}, Type: uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: 1,
			Entry: entry, Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 2,
		},
		elf.Prog64{Type: uint32(elf.PT_LOAD), Off: codeAt, Vaddr: entry, Paddr: entry, Filesz: uint64(len(code)), Memsz: uint64(len(code))},
		elf.Prog64{Type: uint32(elf.PT_NOTE), Off: noteAt, Filesz: codeAt - noteAt, Align: 4},
		[]uint32{4, 4, 18}, []byte("Xen\x00"), uint32(entry), []byte(code), make([]byte, 4096),
	} {
		p.must(binary.Write(&b, binary.LittleEndian, part))
	}
	return p.file(b.String())
}

// A bundle shows where a guest hangs or has crashed, and disturbs no guest in any mode.
func TestSupportBundleOfAHungGuest(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})
	p := &planter{t: t, stage: stage, secrets: map[string]string{"1337beef": "general register"}}
	const (
		probe   = "\xbb\xef\xbe\x37\x13\xba\xf7\x01\x00\x00\xec" // mov ebx, 0x1337beef; in al, 0x1f7
		pvpanic = "\xba\x05\x05\x00\x00\xb0\x01\xee"
		halt    = "\xfa\xf4\xeb\xfd"
	)
	p.run("guest", "create", "hang", "--hosts", "b", "--kernel", p.kernel(probe+halt), "--memory", "32M", "--start")
	p.run("guest", "create", "crash", "--hosts", "b", "--kernel", p.kernel(probe+pvpanic+halt), "--memory", "32M", "--start")
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--disk", "size=16M", "--net", "lan", "--cmdline", "ip=10.77.0.10/24", "--start")
	s.protected()
	s.conn = connect(t, stage)
	s.await("the crash was logged", func(*console.Guest) bool {
		return strings.Contains(p.read(stage.Node("b").Config.EventLog()), string(audit.GuestReset))
	})
	p.fails("support-bundle", p.path(), "--guest-data", "typo")
	p.bundle(map[string]string{
		"members/b/guests/hang-*.machine.txt": "rip=0x10000d ", "members/b/guests/hang-*": "port read 0x1f7 size=1 count=1",
		"guest-data/hang/*": "rbx=0x1337beef", "guest-data/crash/*": "[last crash: general registers]", "README.txt": "GUEST DATA of crash, hang",
	}, "--guest-data", "hang,crash")
	p.run("guest", "stop", "crash", "--force", "--yes")

	for _, c := range []struct{ mode, state string }{{"checkpoints", "protected"}, {"lockstep", "protected"}, {"mirror", "mirrored"}} {
		s.must("", "mode", c.mode)
		settled := func(g *console.Guest) bool { return g.State == c.state }
		before := s.await("the mode had changed", settled)
		p.bundle(map[string]string{
			"members/a/guests/ledger-*.machine.txt": "rip=0x", "members/a/guests/ledger-*": "in_flight=", "members/b/guests/ledger-*.machine.txt": "[devices]",
			"members/b/guests/crash-*.log": "rip=0x100013 ", "members/b/guests/crash-*": "port read 0x1f7",
		})
		s.learn(c.mode)
		if after := s.await("it was still replicated", settled); after.Term != before.Term {
			t.Errorf("%s: the term went from %d to %d", c.mode, before.Term, after.Term)
		}
	}

	p.run("fault", "inject", "process", "hang", "--kind", "hang", "--for", "1m", "--yes")
	p.bundle(map[string]string{
		"README.txt": "the guest's process has not responded", "members/b/guests/hang-*.threads.txt": "T (stopped)", "members/b/guests/ledger-*.machine.txt": "[devices]",
	})
}

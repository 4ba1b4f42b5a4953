package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/dataplane"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

// tpmFirmware is a guest that is nothing but firmware. In each round it extends a PCR and increments a persistent
// counter in its TPM. It prints the round, the PCR's first bytes, the counter and its own name, with letters for
// digits.
func tpmFirmware(name byte) []byte {
	le, be := binary.LittleEndian, binary.BigEndian
	const (
		begin, table, register, main, commands = 0x100, 0x80, 0x88, 0x1000, 0x2000 // bytes below 4 GiB
		start, buffer, round                   = platform.TPMBase + 0x4c, platform.TPMBase + 0x80, 0x1_0000
		password                               = 0x4000_0009
	)
	code, at := make([]byte, firmware.CodeSize), commands
	copy(code[0x28:], "_FVH")
	top := func(below int, b ...[]byte) { copy(code[len(code)-below:], slices.Concat(b...)) }
	op := func(operand uint32, opcode ...byte) []byte { return le.AppendUint32(opcode, operand) }
	send := func(command []byte) []byte {
		top(at, command)
		defer func() { at -= len(command) }()
		return slices.Concat(op(uint32(-at), 0xbe), op(buffer, 0xbf), op(uint32(len(command)), 0xb9), // mov esi, edi, ecx
			[]byte{0x8a, 0x06, 0x88, 0x07, 0x46, 0x47, 0x49, 0x75, 0xf7}, // copy
			op(start, 0xc6, 0x05), []byte{1}, op(start, 0xf6, 0x05), []byte{1, 0x75, 0xf7}) // start it, and wait
	}
	printCode := func(from, n uint32, then ...byte) (b []byte) {
		for i := range n { // mov al, [from+i]; out each half of it, plus 'a'
			b = append(append(b, op(from+i, 0xa0)...), 0x88, 0xc4, 0xc0, 0xe8, 4, 0x04, 'a', 0xee, 0x88, 0xe0, 0x24, 15, 0x04, 'a', 0xee)
		}
		for _, c := range then {
			b = append(b, 0xb0, c, 0xee)
		}
		return b
	}
	owner, index := be.AppendUint32(nil, 0x4000_0001), be.AppendUint32(nil, 0x0100_0001)
	first := slices.Concat([]byte{0x66, 0xb8, 0x10, 0x00, 0x8e, 0xd8}, op(platform.SerialBase, 0xba), send(tpmtest.Startup()), // mov ds, edx
		send(tpmtest.Command(0x12a, owner, password, []byte{0, 0, 0, 14}, index, []byte{0, 0x0b, 0, 2, 0, 0x12, 0, 0, 0, 8}))) // the counter, unless it is there
	loop := slices.Concat(op(round, 0xff, 0x05), printCode(round, 4, ' '), send(tpmtest.Extend(15, "round")), // inc [round]
		send(tpmtest.Command(0x17e, nil, 0, []byte{0, 0, 0, 1, 0, 0x0b, 3, 0, 0x80, 0})), printCode(buffer+30, 8, ' '),
		send(tpmtest.Command(0x134, slices.Concat(owner, index), password)),
		send(tpmtest.Command(0x14e, slices.Concat(owner, index), password, []byte{0, 8, 0, 0})), printCode(buffer+16, 8, ' ', name, '\n'))
	top(main, first, loop, op(uint32(-len(loop)-5), 0xe9))
	top(0x10, []byte{0xe9, 0x0d, 0xff})                                                                                      // jmp begin
	top(begin, []byte{0x66, 0x2e, 0x0f, 0x01, 0x16, 0x100 - register, 0xff, 0x0f, 0x20, 0xc0, 0x0c, 0x01, 0x0f, 0x22, 0xc0}, // lgdt; protected mode
		op(1<<32-main, 0x66, 0xea), []byte{8, 0}) // jmp 8:main
	top(register, op(1<<32-table, 23, 0))
	top(table-8, le.AppendUint64(le.AppendUint64(nil, 0x00cf9b000000ffff), 0x00cf93000000ffff))
	return code
}

// tpmRound is what that guest prints.
type tpmRound struct {
	round, counter uint64
	firmware       string
}

var tpmLine = regexp.MustCompile(`(?m)^([a-p]{8}) ([a-p]{16}) ([a-p]{16}) (.)\n`)

// trusting has guests with that firmware.
type trusting struct {
	t     *testing.T
	stage *demo.Stage
}

// pollux runs a command, and returns all its output.
func (s trusting) pollux(wanted bool, line string) string {
	s.t.Helper()
	out, err := s.stage.Node("a").Command(s.t.Context(), "", strings.Fields(line)...)
	if (err == nil) != wanted {
		s.t.Fatalf("pollux %s: %v\n%s", line, err, out)
	}
	s.t.Log(time.Now().Format(time.TimeOnly), "pollux", line)
	return fmt.Sprint(out, err)
}

func (s trusting) until(what string, is func() bool) {
	s.t.Helper()
	for limit := time.Now().Add(6 * waitTimeout); !is(); time.Sleep(pollInterval(50 * time.Millisecond)) {
		if time.Now().After(limit) {
			s.t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// protected waits until a guest is, on this host unless that is "", and returns the host that runs it.
func (s trusting) protected(guest, on string) (primary string) {
	s.t.Helper()
	s.until(guest+" is protected "+on, func() bool {
		g, err := s.stage.Node("w").Client().Guest(s.t.Context(), guest)
		if err != nil {
			return false
		}
		want := "protected" // a guest in another mode is mirrored too, until its memory has been copied
		if g.Spec.Mode == raftstate.Mirror {
			want = ipc.ModeMirrored
		}
		primary = g.Primary
		return g.State == want && (on == "" || primary == on)
	})
	return primary
}

// awaitRound waits for another whole round of a guest, and checks that its PCR has been extended once in each.
func (s trusting) awaitRound(guest, on string) (r tpmRound) {
	s.t.Helper()
	path := filepath.Join(s.stage.Lab.Dir, s.protected(guest, on), "state", "guests", guest, "console.log")
	before, _ := os.ReadFile(path)
	var lines [][][]byte
	s.until(guest+" goes on", func() bool {
		now, _ := os.ReadFile(path)
		lines = tpmLine.FindAllSubmatch(bytes.TrimPrefix(now, before), -1)
		return len(lines) > 1
	})
	line := lines[len(lines)-1]
	field := func(i int) (b []byte) {
		for pair := range slices.Chunk(line[i], 2) {
			b = append(b, (pair[0]-'a')<<4|(pair[1]-'a'))
		}
		return b
	}
	r = tpmRound{uint64(binary.LittleEndian.Uint32(field(1))), binary.BigEndian.Uint64(field(3)), string(line[4])}
	var pcr [32]byte
	for range r.round {
		pcr = tpmtest.Extended(pcr, "round")
	}
	if !bytes.Equal(field(2), pcr[:8]) {
		s.t.Fatalf("in %+v the PCR is %x", r, field(2))
	}
	return r
}

// goesOn checks that the guest has not booted, and that each round has raised its counter once.
func (s trusting) goesOn(was tpmRound, on string) tpmRound {
	s.t.Helper()
	now := s.awaitRound("g", on)
	if now.round <= was.round || now.counter-now.round != was.counter-was.round {
		s.t.Fatalf("%+v follows %+v", now, was)
	}
	return now
}

// boots checks that a guest has booted with the firmware and the TPM that it had.
func (s trusting) boots(guest string, was tpmRound, on string) tpmRound {
	s.t.Helper()
	now := s.awaitRound(guest, on)
	if now.counter-now.round < was.counter || now.firmware != was.firmware {
		s.t.Fatalf("%+v follows %+v", now, was)
	}
	return now
}

// kill ends the process that runs g on a host, the TPM launcher of its TPM (1) or its swtpm (2).
func (s trusting) kill(host string, generation int) {
	s.t.Helper()
	proc := processesWith(s.t, filepath.Join(s.stage.Lab.Dir, host)+"/", []string{"dataplane", dataplane.TPMLauncherCommand}[min(generation, 1)])[0]
	if generation == 2 {
		all, _ := filepath.Glob("/proc/[0-9]*/status")
		parent := []byte("\nPPid:\t" + filepath.Base(proc) + "\n")
		proc = filepath.Dir(all[slices.IndexFunc(all, func(path string) bool { b, _ := os.ReadFile(path); return bytes.Contains(b, parent) })])
	}
	pid, err := strconv.Atoi(filepath.Base(proc))
	if err != nil || unix.Kill(pid, unix.SIGKILL) != nil {
		s.t.Fatalf("%s has gone", proc)
	}
}

// configure gives a host a firmware that bears its name.
func (s trusting) configure(ctx context.Context, host, swtpm string) {
	s.t.Helper()
	dir, vars := filepath.Join(s.stage.Lab.Dir, host), make([]byte, firmware.VarsSize)
	copy(vars[0x28:], "_FVH")
	config, err := os.ReadFile(dir + "/pollux.toml")
	config, _, _ = bytes.Cut(config, []byte("\n[firmware]"))
	config = fmt.Appendf(config, "\n[firmware]\ncode = %q\nvars = %q\nswtpm = %q\n", dir+"/code.fd", dir+"/vars.fd", swtpm)
	node := s.stage.Node(host)
	if err := errors.Join(err, os.WriteFile(dir+"/code.fd", tpmFirmware(host[0]), 0o600), os.WriteFile(dir+"/vars.fd", vars, 0o600),
		os.WriteFile(dir+"/pollux.toml", config, 0o600), node.KillDaemon(ctx), node.Start()); err != nil {
		s.t.Fatal(err)
	}
	s.until("all members are there", func() bool {
		all, err := node.Client().Status(ctx)
		return err == nil && len(all.Members) == 3 && !slices.ContainsFunc(all.Members, func(m console.Member) bool { return m.State != "alive" })
	})
	s.until("the daemon has caught up with the cluster", func() bool {
		_, err := node.Client().Guest(ctx, "absent")
		refusal, ok := errors.AsType[*console.Error](err)
		return ok && refusal.Code == console.CodeNoSuchGuest
	})
}

// A guest's TPM has each of its commands exactly once, whatever happens to the guest, its processes and its swtpm.
func TestTPM(t *testing.T) {
	needRealKVM(t, "the guest is firmware")
	if _, err := ipc.FindSWTPM(""); err != nil {
		t.Skip("needs swtpm: ", err)
	}
	if !session(t) {
		return
	}
	s := trusting{t, newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})}
	checkContains := func(out string, wantText ...string) {
		t.Helper()
		for _, w := range wantText {
			if !strings.Contains(out, w) {
				t.Errorf("no %q in\n%s", w, out)
			}
		}
	}
	awaitStatus := func(guest, wantText string) {
		t.Helper()
		s.until("the status of "+guest+" contains: "+wantText, func() bool {
			out, _ := s.stage.Node("a").Command(t.Context(), "", "guest", "status", guest)
			return strings.Contains(out, wantText)
		})
	}
	s.configure(t.Context(), "a", ipc.DefaultSWTPM)
	s.configure(t.Context(), "b", "/nowhere/swtpm")
	s.pollux(true, "guest create g --firmware uefi --tpm --memory 16M --net bridge=lan --hosts a,b --start --mode "+cmp.Or(os.Getenv("POLLUX_LAB_MODE"), "checkpoints"))
	awaitStatus("g", "apt install swtpm")
	s.configure(t.Context(), "b", ipc.DefaultSWTPM)
	r := s.awaitRound("g", "a")

	s.kill("a", 2)
	r = s.goesOn(r, "a")
	s.kill("a", 0)
	r = s.goesOn(r, "b")
	s.pollux(true, "guest switchover g")
	r = s.goesOn(r, "a")
	if os.Getenv("POLLUX_LAB_TEST") == "" {
		t.Run("lifecycle", func(t *testing.T) { t.Skip("resets, snapshots and backups run in `make release-check`") })
		return
	}
	s.kill("a", 1) // commands fail until it has been switched over
	s.until("a has another swtpm launcher", func() bool {
		all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
		return s.protected("g", "b") == "b" && slices.ContainsFunc(all, func(path string) bool {
			b, _ := os.ReadFile(path)
			return bytes.Contains(b, []byte(dataplane.TPMLauncherCommand)) && bytes.Contains(b, []byte(filepath.Join(s.stage.Lab.Dir, "a")+"/"))
		})
	})
	checkContains(s.pollux(true, "events --guest g -o json"), `"what":"tpm"`, "swtpm has failed at command", "the process that starts swtpm has ended")
	s.pollux(true, "guest reset g --yes")
	r = s.boots("g", r, "b")

	checkContains(s.pollux(false, "guest drill g --address 10.99.0.5/24 --probe tcp:1 --timeout 10s"), "exit status 12") // it has run to the end, and has no network
	s.pollux(true, "guest snapshot create g then --memory")
	s.pollux(true, "guest suspend g")
	s.pollux(true, "guest resume g")
	s.goesOn(r, "")
	s.pollux(true, "guest stop g --force --yes")
	s.pollux(true, "guest snapshot revert g then --yes --start")
	r = s.goesOn(r, "a")

	s.pollux(true, "guest switchover g")
	s.pollux(true, "guest stop g --force --yes")
	s.pollux(true, "guest start g")
	r = s.boots("g", r, "b")
	backups := filepath.Join(s.stage.Lab.Dir, "backups")
	if err := os.Mkdir(backups, 0o700); err != nil {
		t.Fatal(err)
	}
	s.pollux(true, "guest backup g --host a --to "+backups)
	s.pollux(true, "guest stop g --force --yes")
	s.pollux(true, "guest restore g --host a --as copy --start --from "+backups)
	s.boots("copy", r, "")
	s.pollux(true, "guest stop copy --force --yes")
	s.pollux(true, "guest set g --follow-firmware")
	s.pollux(true, "guest start g")
	r.firmware = "b"
	s.boots("g", r, "b")

	// A mirror has the TPM's state too.
	s.pollux(true, "guest mode g mirror")
	awaitStatus("g", "restarts on a")
	r = s.awaitRound("g", "b")
	s.kill("b", 0)
	r.firmware = "a"
	s.boots("g", r, "a")
	s.pollux(true, "guest stop g --force --yes")

	// A guest gets its TPM later. And none boots with Secure Boot by a firmware that lacks it.
	s.pollux(true, "guest create late --firmware uefi --memory 16M --hosts a,b --start")
	s.protected("late", "a")
	s.pollux(true, "guest set late --tpm")
	s.pollux(true, "guest stop late --force --yes")
	s.pollux(true, "guest start late")
	s.protected("late", "a")
	s.pollux(true, "guest switchover late --wait 1m")
	s.awaitRound("late", "b")
	if gotText := s.pollux(false, "guest create secure --firmware uefi --secure-boot --memory 16M --hosts a,b --start"); !strings.Contains(gotText, "can't do Secure Boot") {
		t.Errorf("the error does not explain why: %s", gotText)
	}
}

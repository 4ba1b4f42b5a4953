package tpm_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
	"github.com/pollux-ha/pollux/vmm/tpm"
	"github.com/pollux-ha/pollux/vmm/tpm/swtpm"
	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

const (
	offset = 4096 // of the state in its disk

	regRequest, regStatus, regStart, regBuffer = platform.TPMBase + 0x40, platform.TPMBase + 0x44, platform.TPMBase + 0x4c, platform.TPMBase + 0x80
)

// disk is one in memory, which knows what a loss of power would leave.
type disk struct {
	mu           sync.Mutex
	now, durable []byte
	fail         error // of a flush
}

func newDisk(content []byte) *disk {
	d := &disk{now: make([]byte, offset+tpm.StateBytes)}
	copy(d.now, content)
	d.durable = bytes.Clone(d.now)
	return d
}

func (d *disk) do(fn func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fn()
}

func (d *disk) Size() int64 { return offset + tpm.StateBytes }

func (d *disk) ReadAt(p []byte, at int64) (n int, _ error) {
	d.do(func() { n = copy(p, d.now[at:]) })
	return n, nil
}

func (d *disk) WriteAt(p []byte, at int64) (n int, _ error) {
	d.do(func() { n = copy(d.now[at:], p) })
	return n, nil
}

func (d *disk) Sync() (err error) {
	d.do(func() {
		if err = d.fail; err == nil {
			copy(d.durable, d.now)
		}
	})
	return err
}

// host has a guest's TPM.
type host struct {
	tpmtest.TPM
	t        testing.TB
	m        *platformtest.Machine
	dev      *tpm.CRB
	disk     *disk
	mirror   []byte // what the other host has got
	reported chan error
	hold     bool
}

func newHost(t testing.TB, e tpm.Engine, content []byte) *host {
	t.Helper()
	h := &host{t: t, m: platformtest.New(t, memory.MinSize), disk: newDisk(content), reported: make(chan error, 100)}
	h.mirror = bytes.Clone(h.disk.now)
	h.m.OnWrite = func(w platformtest.Write) { w.Apply(h.mirror) }
	h.TPM = func(command []byte) ([]byte, error) {
		h.begin(command)
		return h.response(), nil
	}
	var err error
	h.m.Do(func() {
		h.dev, err = tpm.New(h.m, tpm.Config{
			Engine: e, File: h.disk, Offset: offset, Failed: func(err error) { h.reported <- err },
			DiskFailed: func(_ string, err error) bool { hold := h.hold; h.reported <- err; return hold },
		})
	})
	h.must(err)
	t.Cleanup(func() { h.m.Do(func() { h.dev.Close() }) })
	return h
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) run(command []byte) {
	h.t.Helper()
	_, err := h.Run(command)
	h.must(err)
}

func (h *host) powerOn() (used bool, err error) {
	h.m.Do(func() { used, err = h.dev.PowerOn() })
	return used, err
}

// boot is a cold start.
func (h *host) boot() *host {
	h.t.Helper()
	_, err := h.powerOn()
	h.must(err)
	h.m.Activate(h.t, h.dev)
	h.run(tpmtest.Startup())
	return h
}

func (h *host) reset() {
	h.m.Do(func() { h.dev.Suspend(); h.dev.Reset() })
	h.m.Activate(h.t, h.dev)
}

// begin does what drivers do.
func (h *host) begin(command []byte) {
	h.m.Store(platform.TPMBase+8, 4, 1)
	h.m.Store(regRequest, 4, 1)
	for i, b := range command {
		h.m.Store(regBuffer+uint64(i), 1, uint64(b))
	}
	h.m.Store(regStart, 4, 1)
}

func (h *host) response() []byte {
	h.t.Helper()
	h.m.Wait(h.t, "the end of a command", func() bool {
		var start [4]byte
		h.m.MMIO().Read(regStart, start[:])
		return start[0] == 0
	})
	b := make([]byte, tpm.BufferBytes)
	h.m.Do(func() { h.m.MMIO().Read(regBuffer, b) })
	h.m.Store(regRequest, 4, 2)
	return b[:binary.BigEndian.Uint32(b[2:])]
}

// moveTo has another host go on from a checkpoint.
func (h *host) moveTo(e tpm.Engine) *host {
	h.t.Helper()
	var state, mirror []byte
	h.m.Do(func() { state, mirror = h.dev.SaveState(nil), bytes.Clone(h.mirror) })
	next := newHost(h.t, e, mirror)
	next.must(next.m.Restore(next.dev, state))
	next.m.Activate(h.t, next.dev)
	return next
}

// has checks a PCR, and the secret that is sealed to PCR 7.
func (h *host) has(pcr int, texts ...string) {
	h.t.Helper()
	var want [32]byte
	for _, text := range texts {
		want = tpmtest.Extended(want, text)
	}
	if got, err := h.PCR(pcr); err != nil || got != want {
		h.t.Errorf("PCR %d is %x (%v), not what %q make of it", pcr, got, err, texts)
	}
	if secret, err := h.Unseal(7); err != nil || string(secret) != "the key" {
		h.t.Errorf("the secret is %q: %v", secret, err)
	}
}

// sealed is a guest that has booted and sealed its secret.
func sealed(t *testing.T, e tpm.Engine) *host {
	t.Helper()
	h := newHost(t, e, nil).boot()
	h.run(tpmtest.Extend(7, "firmware"))
	h.must(h.Seal([]byte("the key"), 7))
	return h
}

// engine is the real swtpm with a TPM launcher.
type engine struct {
	*swtpm.Engine
	script string
	healed chan error
	ended  chan struct{} // the TPM launcher has
}

const swtpmPath = "/usr/bin/swtpm"

func newEngine(t *testing.T) *engine { return engineOf(t, swtpm.CommandTimeout) }

func engineOf(t *testing.T, timeout time.Duration) *engine {
	t.Helper()
	if _, err := os.Stat(swtpmPath); err != nil {
		t.Skip("needs swtpm")
	}
	e := &engine{script: filepath.Join(t.TempDir(), "swtpm"), healed: make(chan error, 100), ended: make(chan struct{})}
	ours, theirs, err := swtpm.Sockets()
	syscall.ForkLock.RLock() // a file that a child has inherited for writing can't be run
	err = errors.Join(err, os.WriteFile(e.script, fmt.Appendf(nil, "#!/bin/sh\necho $$ \"$@\" >\"$0.pid\"\nexec %s \"$@\"\n", swtpmPath), 0o700))
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(e.ended)
		if err := swtpm.Serve(theirs, e.script, func() error { return nil }); err != nil {
			t.Error(err)
		}
	}()
	if e.Engine, err = swtpm.Open(ours, timeout, func(err error) { e.healed <- err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close(); <-e.ended })
	return e
}

// process is that of the present swtpm, and its directory.
func (e *engine) process(t *testing.T) (pid int, dir string) {
	t.Helper()
	b, err := os.ReadFile(e.script + ".pid")
	if err != nil {
		t.Fatal(err)
	}
	pid, _ = strconv.Atoi(strings.Fields(string(b))[0])
	_, dir, _ = strings.Cut(string(b), "dir=")
	dir, _, _ = strings.Cut(dir, ",")
	return pid, dir
}

func (e *engine) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if pid, _ := e.process(t); pid <= 1 || syscall.Kill(pid, s) != nil {
		t.Fatalf("there is no swtpm %d", pid)
	}
}

// gated is an engine that signals when it has executed a command, and then waits.
type gated struct {
	tpm.Engine
	done, goOn chan struct{}
}

func (g *gated) Execute(from tpm.State, command []byte) (tpm.State, []byte, error) {
	to, response, err := g.Engine.Execute(from, command)
	if bytes.Equal(command, tpmtest.Extend(9, "slow")) {
		g.done <- struct{}{}
		<-g.goOn
	}
	return to, response, err
}

func newGated(t *testing.T) *gated {
	return &gated{newEngine(t), make(chan struct{}), make(chan struct{})}
}

// PCRs, secrets and open sessions are on the other host, and again on the first, whose swtpm has an older state by then.
func TestMoves(t *testing.T) {
	first, second := newEngine(t), newEngine(t)
	a := sealed(t, first)
	a.run(tpmtest.Extend(9, "on a"))
	session, err := a.Session(7)
	a.must(err)
	b := a.moveTo(second)
	if secret, err := b.UnsealIn(session); err != nil || string(secret) != "the key" {
		t.Errorf("the session of before gives %q: %v", secret, err)
	}
	b.run(tpmtest.Extend(9, "on b"))
	b.moveTo(first).has(9, "on a", "on b")
	if state := b.m.Save(b.dev); len(state) > 64 {
		t.Errorf("each checkpoint has %d bytes of the TPM", len(state))
	}
}

// What was acknowledged to the guest is there after a power loss, on both hosts' disks, and for the same firmware only.
func TestColdStart(t *testing.T) {
	e := newEngine(t)
	a := sealed(t, e)
	a.run(tpmtest.Extend(9, "before"))
	for _, content := range [][]byte{a.disk.durable, a.mirror} {
		h := newHost(t, e, content)
		if used, err := h.powerOn(); !used || err != nil {
			t.Fatalf("it has a state: %v, %v", used, err)
		}
		if _, err := h.boot().Unseal(7); !errors.Is(err, tpmtest.PolicyFails) {
			t.Errorf("before the firmware has measured itself: %v", err)
		}
		h.run(tpmtest.Extend(7, "firmware"))
		h.has(9)
	}
	if used, err := newHost(t, e, nil).powerOn(); used || err != nil {
		t.Errorf("a new one has a state: %v, %v", used, err)
	}
}

// A reset clears the PCRs, even one that came just before a failover. It never counts as a wrong password, three of
// which lock the TPM.
func TestResets(t *testing.T) {
	e := newEngine(t)
	h := newHost(t, e, nil).boot()
	h.must(h.Seal([]byte("behind a password")))
	for i := range 5 {
		h.run(tpmtest.Extend(9, "before"))
		if _, err := h.Unseal(); err != nil {
			t.Fatalf("after %d resets: %v", i, err)
		}
		if h.reset(); i%2 == 0 {
			h = h.moveTo(e)
		}
		if _, err := h.PCR(9); !errors.Is(err, tpmtest.NotStarted) {
			t.Fatalf("before the firmware has started it: %v", err)
		}
		h.run(tpmtest.Startup())
		if value, err := h.PCR(9); err != nil || value != [32]byte{} {
			t.Fatalf("the PCR is %x: %v", value, err)
		}
	}
}

// A command in flight has happened exactly once for the host that resumes, and not at all after a reset. A paused
// machine writes nothing.
func TestCommandUnderWay(t *testing.T) {
	g := newGated(t)
	a := sealed(t, g)
	a.begin(tpmtest.Extend(9, "slow"))
	<-g.done
	var writes int
	a.m.Do(func() { a.dev.Suspend(); writes = len(a.m.Writes) })
	a.m.Store(regBuffer+20, 8, 0) // too late
	g.goOn <- struct{}{}
	b := a.moveTo(newEngine(t))
	b.response()
	b.has(9, "slow")

	a.m.Do(func() { writes = len(a.m.Writes) - writes })
	if writes != 0 || a.m.Load(regStart, 4) != 1 {
		t.Errorf("a TPM that is suspended has made %d writes, or ended its command", writes)
	}
	a.m.Activate(t, a.dev)
	a.response()
	a.has(9, "slow")

	a.begin(tpmtest.Extend(9, "slow"))
	<-g.done
	a.reset()
	a.begin(tpmtest.Startup())
	g.goOn <- struct{}{}
	a.response()
	a.run(tpmtest.Extend(7, "firmware"))
	a.has(9)
}

// The guest notices nothing of a swtpm that dies or hangs. One that can't be had is a failure of its TPM, which keeps its state.
func TestSWTPMFails(t *testing.T) {
	e := newEngine(t)
	h := sealed(t, e)
	e.signal(t, syscall.SIGKILL)
	h.run(tpmtest.Extend(9, "killed"))
	h.has(9, "killed")
	if len(e.healed) != 1 || len(h.reported) != 0 {
		t.Errorf("%d new ones have stood in, and %d failures were reported", len(e.healed), len(h.reported))
	}

	_, dir := e.process(t)
	h.must(os.Rename(e.script, e.script+".gone"))
	e.signal(t, syscall.SIGKILL)
	if _, err := h.Run(tpmtest.Extend(9, "lost")); !errors.Is(err, tpmtest.Failure) {
		t.Fatalf("without the binary: %v", err)
	}
	if err := <-h.reported; !errors.Is(err, tpm.ErrUnusable) || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("reported %v", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the secrets of a swtpm that has ended are in %s: %v", dir, err)
	}
	h.must(os.Rename(e.script+".gone", e.script))
	h.has(9, "killed")
}

// It takes as long as the engine's timeout, which has to be enough for a slow machine.
func TestSWTPMHangs(t *testing.T) {
	t.Parallel()
	e := engineOf(t, 4*time.Second)
	h := sealed(t, e)
	e.signal(t, syscall.SIGSTOP)
	h.begin(tpmtest.Extend(9, "stopped"))
	h.m.Save(h.dev) // checkpoints go on
	h.response()
	h.has(9, "stopped")
	if err := <-e.healed; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("reported %v", err)
	}

	e.signal(t, syscall.SIGSTOP)
	pid, _ := e.process(t)
	e.Close()
	<-e.ended
	<-e.Gone()
	if syscall.Kill(pid, 0) == nil {
		t.Error("a swtpm that hangs has outlived its guest's process")
	}
	if _, err := h.PCR(9); !errors.Is(err, tpmtest.Failure) || !errors.Is(<-h.reported, tpm.ErrUnusable) {
		t.Errorf("without a launcher: %v", err)
	}
}

func TestStateThatSWTPMRefuses(t *testing.T) {
	e := newEngine(t)
	_, _, err := e.Execute(tpm.State{Permanent: []byte("of another version")}, nil)
	if !errors.Is(err, tpm.ErrUnusable) || !strings.Contains(err.Error(), "swtpm: ") {
		t.Errorf("the error should have swtpm's own message: %v", err)
	}
	sealed(t, e).has(9)
}

// counter is an engine whose permanent state is all commands that it has got. It answers with how many bytes these are.
type counter struct{}

func (counter) Execute(from tpm.State, command []byte) (tpm.State, []byte, error) {
	if command != nil && int(binary.BigEndian.Uint32(command[2:])) != len(command) {
		panic("no whole command")
	}
	to := tpm.State{Permanent: slices.Concat(from.Permanent, command), Volatile: []byte("volatile")}
	return to, tpmtest.Command(0, binary.BigEndian.AppendUint32(nil, uint32(len(to.Permanent))), 0), nil
}

// count gives a counter another command, and returns how many it has got.
func (h *host) count() int {
	h.t.Helper()
	r, err := h.Run(tpmtest.Startup())
	h.must(err)
	return int(binary.BigEndian.Uint32(r)) / len(tpmtest.Startup())
}

// Power fails while a state is written, and leaves any part of it: the one before is there.
func TestTornWrites(t *testing.T) {
	h := newHost(t, counter{}, nil)
	h.m.Activate(t, h.dev)
	for before := range 4 {
		durable := bytes.Clone(h.disk.durable)
		h.m.Do(func() { h.m.Writes = nil })
		h.count()
		w := h.m.Writes[0]
		for _, n := range []int{1, 8, 16, len(w.Data) - 3} {
			torn := bytes.Clone(durable)
			copy(torn[w.Offset:], w.Data[:n])
			if got := newHost(t, counter{}, torn).boot().count(); got != before+2 {
				t.Errorf("%d bytes of state %d are written: it goes on from state %d", n, before+1, got-2)
			}
		}
	}
}

func TestDamagedState(t *testing.T) {
	h := newHost(t, counter{}, nil).boot()
	h.count()
	h.mirror[offset+2<<18+16] ^= 1 // the volatile state
	b := h.moveTo(counter{})
	if _, err := b.Run(tpmtest.Startup()); !errors.Is(err, tpmtest.Failure) || !errors.Is(<-b.reported, tpm.ErrDamaged) {
		t.Errorf("with another state than the checkpoint's: %v", err)
	}
	if b.reset(); b.count() != 3 {
		t.Error("a reset does not bring the permanent state back")
	}
	h.mirror[offset+16] ^= 1
	h.mirror[offset+1<<18+16] ^= 1
	if _, err := newHost(t, counter{}, h.mirror).powerOn(); !errors.Is(err, tpm.ErrDamaged) {
		t.Errorf("a new TPM takes the place of a damaged one: %v", err)
	}
}

// A guest with a replica never sees that its host's disk has failed. One without does, and the last durable state is
// not overwritten.
func TestDiskFails(t *testing.T) {
	h := newHost(t, counter{}, nil).boot()
	durable := bytes.Clone(h.disk.durable[:offset+1<<18])
	h.disk.do(func() { h.disk.fail = syscall.EIO })
	for range 2 {
		if _, err := h.Run(tpmtest.Startup()); !errors.Is(err, tpmtest.Failure) || !errors.Is(<-h.reported, syscall.EIO) {
			t.Errorf("alone: %v", err)
		}
	}
	if !bytes.HasPrefix(h.disk.now, durable) {
		t.Error("the only state that is known to be durable was written over")
	}
	h.hold = true
	h.begin(tpmtest.Startup())
	<-h.reported
	b := h.moveTo(counter{})
	if r := b.response(); binary.BigEndian.Uint32(r[6:]) != 0 || b.count() != 5 || h.m.Load(regStart, 4) != 1 {
		t.Errorf("the command has ended on the broken host, or not once on the other: %x", r)
	}
}

func TestRegisters(t *testing.T) {
	h := newHost(t, counter{}, nil)
	h.m.Activate(t, h.dev)
	checkRegisters := func(when string, want map[uint64]uint64) {
		t.Helper()
		for at, v := range want {
			var single uint64
			for i := range uint64(4) {
				single |= h.m.Load(platform.TPMBase+at+i, 1) << (8 * i)
			}
			if got := h.m.Load(platform.TPMBase+at, 4); got != v || single != v {
				t.Errorf("%s register %#x is %#x, and %#x byte by byte; want %#x", when, at, got, single, v)
			}
		}
	}
	checkRegisters("at first", map[uint64]uint64{0: 0x81, 0xc: 0, 0x30: 0x25811, 0x44: 2, 0x58: 0xf80, 0x5c: regBuffer, 0x60: 0, 0x64: 0xf80, 0x68: regBuffer, 0x6c: 0})
	h.m.Store(platform.TPMBase+8, 1, 1)
	h.m.Store(regRequest, 1, 1)
	checkRegisters("when it is ready", map[uint64]uint64{0: 0x83, 0xc: 1, 0x40: 0, 0x44: 0})
	h.m.Store(platform.TPMBase+8, 4, 2)
	h.m.Store(regRequest, 4, 2)
	checkRegisters("afterwards", map[uint64]uint64{0: 0x81, 0xc: 0, 0x40: 0, 0x44: 2})
	for command, want := range map[string]tpmtest.CodeError{
		"\x00\x00\x00\x08\x04\x00\x00\x00\x0c": 0x01e, // swtpm would take the locality from this
		"\x80\x01\x00\x00\x00\x09":             0x142,
		"\x80\x02\x00\x00\x0f\x81":             0x142,
	} {
		if _, err := h.Run([]byte(command)); !errors.Is(err, want) {
			t.Errorf("%x: %v, want %v", command, err, want)
		}
	}
	if h.count() != 1 {
		t.Error("the engine has got what is no command")
	}
}

// FuzzTPM has a guest write anything anywhere, on a state that a peer has made up. After a reset the TPM works.
func FuzzTPM(f *testing.F) {
	f.Add([]byte{1, 1, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0}, []byte{0x80, 0, 0x80, 0x81, 0, 1, 0x85, 0, 12, 0x4c, 0, 1, 0xff, 0x3f, 0xff})
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0x80, 1}, []byte{0x4c, 0x30, 1, 0, 0x40, 0, 0x48, 0, 1, 0x4c, 0, 1})
	f.Fuzz(func(t *testing.T, state, script []byte) {
		h := newHost(t, counter{}, nil)
		if h.m.Restore(h.dev, state) == nil && !bytes.Equal(h.m.Save(h.dev), state) {
			t.Errorf("%x is saved as %x", state, h.m.Save(h.dev))
		}
		h.m.Activate(t, h.dev)
		for step := range slices.Chunk(script[:min(len(script), 150)/3*3], 3) {
			at, size := platform.TPMBase+uint64(step[1]&0xf)<<8+uint64(step[0]), 1<<(step[1]>>4&3)
			if step[1]&0x40 != 0 {
				h.must(h.m.Restore(h.dev, h.m.Save(h.dev)))
				h.m.Activate(t, h.dev)
			}
			h.m.Store(at, size, uint64(step[2])*0x0101_0101_0101_0101)
			h.m.Load(at, size)
		}
		h.reset()
		if h.m.Load(regStatus, 4) != 2 || h.count() < 1 {
			t.Error("the TPM does not work after a reset")
		}
	})
}

// Package qtest drives a PCI device of QEMU's through its qtest protocol, so that tests can run one register sequence
// on both models.
package qtest

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

// Device is what a test driver needs of either model.
type Device interface {
	In32(offset uint64) uint32
	Out32(offset uint64, v uint32)
	Put(at uint64, data []byte)
	Get(at uint64, n int) []byte
	Line() bool
}

const slot, base = 4, 0xe000_0000

type qemu struct {
	t   testing.TB
	in  io.Writer
	out *bufio.Reader
}

// Start runs QEMU with a device whose registers are in the given BAR. files become its descriptors from 3 on.
func Start(t testing.TB, device string, bar int, files []*os.File, args ...string) Device {
	t.Helper()
	binary, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		t.Skipf("needs lab: %v", err)
	}
	const halt = 0xf4 // Debian's QEMU has no qtest accelerator, so its CPU runs
	bios := filepath.Join(t.TempDir(), "bios")
	cmd := exec.CommandContext(t.Context(), binary, append([]string{"-nodefaults", "-display", "none", "-m", "16", "-bios", bios,
		"-qtest", "stdio", "-qtest-log", os.DevNull, "-device", fmt.Sprint(device, ",addr=", slot)}, args...)...)
	cmd.ExtraFiles, cmd.Stderr, cmd.SysProcAttr = files, t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut, os.WriteFile(bios, bytes.Repeat([]byte{halt}, 64<<10), 0o600), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	q := &qemu{t, in, bufio.NewReader(out)}
	q.config(0x10+4*bar, fmt.Sprint("outl 0xcfc ", base))
	q.config(4, "outw 0xcfc 6")
	return q
}

func (q *qemu) ask(format string, args ...any) string {
	fmt.Fprintf(q.in, format+"\n", args...)
	line, err := q.out.ReadString('\n')
	answer, ok := strings.CutPrefix(strings.TrimSpace(line), "OK")
	if !ok {
		q.t.Fatalf("QEMU answers %q to %q: %v", line, format, err)
	}
	return strings.TrimPrefix(answer, " 0x")
}

func number(text string) uint32 {
	v, _ := strconv.ParseUint(text, 16, 64)
	return uint32(v)
}

func (q *qemu) config(offset int, access string) uint32 {
	q.ask("outl 0xcf8 %d", 1<<31|slot<<11|offset)
	return number(q.ask("%s", access))
}

func (q *qemu) In32(offset uint64) uint32     { return number(q.ask("readl %d", base+offset)) }
func (q *qemu) Out32(offset uint64, v uint32) { q.ask("writel %d %d", base+offset, v) }
func (q *qemu) Put(at uint64, data []byte)    { q.ask("write %d %d 0x%x", at, len(data), data) }
func (q *qemu) Line() bool                    { return q.config(4, "inl 0xcfc")&(1<<19) != 0 }

func (q *qemu) Get(at uint64, n int) []byte {
	data, _ := hex.DecodeString(q.ask("read %d %d", at, n))
	return data
}

// Await polls a condition.
func Await(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(platformtest.Timeout); !done(); time.Sleep(100 * time.Microsecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// Trace is what a driver has observed, by name.
type Trace map[string]string

// Note records values in hexadecimal.
func (t Trace) Note(name string, values ...any) { t[name] += fmt.Sprintf("%x", values) }

// Difference is an observation on which the models disagree: Pollux's value, and why it is right.
type Difference struct{ Ours, Why string }

// Compare fails for each unexplained difference. Explained ones may be absent, since QEMU's versions differ.
func Compare(t testing.TB, ours, theirs Trace, explained map[string]Difference) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		if d := explained[name]; ours[name] != cmp.Or(d.Ours, theirs[name]) {
			t.Errorf("%s: %.300s, and in the other model %.300s", name, ours[name], theirs[name])
		} else if ours[name] != theirs[name] {
			t.Logf("%s: %s instead of %s: %s", name, ours[name], theirs[name], d.Why)
		}
	}
	t.Logf("%d observations compared", len(ours))
}

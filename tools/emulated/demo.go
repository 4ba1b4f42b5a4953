package emulated

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tools/emulated/control"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// AgentCommand is what this program must be called with to be a host's first program, which calls hostinit.Main.
var AgentCommand []string

// Demo is a run of this program's demo on an emulated host.
type Demo struct {
	Parts       *HostFiles
	Args        []string // of the program, without --dir
	Dir         string   // as its option --dir has it
	Keep        bool     // as --keep
	Out, Errors io.Writer
}

// demoMemoryMiB is the host's memory, which has all of its files and both copies of the guest. The emulator takes what is used of it.
const demoMemoryMiB = 2048

// endTime is how long a demo may take to end that is told to.
const endTime = 30 * time.Second

// Run plays the demo. The error of one that ends with another code than 0 is an *emulator.ExitError. Everything is gone afterwards, save for
// logs that the demo has kept: they are here where it says they are.
func (d Demo) Run(ctx context.Context) (err error) {
	dir, err := testbed.NewDir(d.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	parent, err := filepath.Abs(filepath.Dir(dir.Path))
	if err != nil {
		return err
	}
	tell := func(format string, a ...any) { fmt.Fprintf(d.Errors, format+"\n", a...) }
	// By a clock that counts, the daemons' timeouts hold on a busy machine, too, and the demo's figures mean something.
	spec := emulator.Spec{
		Name: "demo", Make: d.Parts.QEMU, Kernel: d.Parts.Kernel.Image, Arguments: AgentCommand, MemoryMiB: demoMemoryMiB,
		Counted: true, Initrd: filepath.Join(dir.Path, "initrd"), Console: filepath.Join(dir.Path, "console"),
	}
	host := Host{Kernel: d.Parts.Kernel, Modules: d.Parts.Modules, Init: testbed.Program, Files: d.Parts.Files, Dirs: []string{parent},
		Setup: control.Setup{Name: spec.Name, Port: d.Parts.QEMU.Port()}}
	if err := host.Write(spec.Initrd); err != nil {
		return fmt.Errorf("create the emulated host's files: %w", err)
	}
	m, err := emulator.PowerOn(ctx, spec, tell)
	if err != nil {
		return fmt.Errorf("%w%s", err, lastWords(spec.Console))
	}
	defer m.PowerCut()
	argv := append([]string{"/init"}, d.Args...)
	p, err := m.Start(emulator.Command{Argv: append(argv, "--dir", parent), Stdout: d.Out, Stderr: d.Errors})
	if err != nil {
		return err
	}
	if d.Keep {
		// Told to end, it has something to leave behind.
		lasting, cut := context.WithCancel(context.WithoutCancel(ctx))
		defer cut()
		defer context.AfterFunc(ctx, func() {
			p.End()
			time.AfterFunc(endTime, cut)
		})()
		ctx = lasting
	}
	err = p.Wait(ctx)
	if errors.Is(err, emulator.ErrPower) {
		return fmt.Errorf("%w%s", err, lastWords(spec.Console))
	}
	if ctx.Err() != nil {
		return err
	}
	if err := bring(ctx, m, filepath.Join(parent, testbed.KeptPattern)); err != nil {
		tell("%v", err)
	}
	return err
}

// bring copies the files of the host's directories that match to the same places here.
func bring(ctx context.Context, m *emulator.Machine, pattern string) error {
	list, err := m.Exec(ctx, nil, control.List, pattern)
	if err != nil {
		return fmt.Errorf("find the demo's saved files: %w", err)
	}
	for _, file := range strings.FieldsFunc(list, func(r rune) bool { return r == 0 }) {
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := m.Get(ctx, file, file); err != nil {
			return fmt.Errorf("copy the demo's saved files: %w", err)
		}
	}
	return nil
}

// lastWords is the end of a host's console.
func lastWords(console string) string {
	const most = 2000
	b, err := os.ReadFile(console)
	if err != nil || len(b) == 0 {
		return ""
	}
	return "\nlast console output:\n" + string(b[max(0, len(b)-most):])
}

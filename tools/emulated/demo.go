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

// AgentCommand holds the arguments that make this binary act as an emulated host's init, by calling hostinit.Main.
var AgentCommand []string

// Demo is a run of this binary's demo on an emulated host.
type Demo struct {
	HostFiles   *HostFiles
	Args        []string // arguments of the binary, without --dir
	Dir         string   // the value of --dir
	Keep        bool     // the value of --keep
	Out, Errors io.Writer
}

// demoMemoryMiB is the host's memory, which holds all its files and both copies of the guest. The emulator allocates
// only what is used.
const demoMemoryMiB = 2048

// stopTimeout is how long a demo may take to exit after SIGTERM.
const stopTimeout = 30 * time.Second

// Run runs the demo. If it exits with a nonzero code, the error is an *emulator.ExitError. Run removes everything
// afterwards, except logs that the demo has kept: they are copied to the local path that the demo printed.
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
	logf := func(format string, a ...any) { fmt.Fprintf(d.Errors, format+"\n", a...) }
	// With an instruction-counting clock, the daemons' timeouts hold on a busy machine too, and the demo's figures are
	// meaningful.
	spec := emulator.Spec{
		Name: "demo", Backend: d.HostFiles.QEMU, Kernel: d.HostFiles.Kernel.Image, Arguments: AgentCommand, MemoryMiB: demoMemoryMiB,
		Counted: true, Initrd: filepath.Join(dir.Path, "initrd"), Console: filepath.Join(dir.Path, "console"),
	}
	host := Host{Kernel: d.HostFiles.Kernel, Modules: d.HostFiles.Modules, Init: testbed.Binary, Files: d.HostFiles.Files, Dirs: []string{parent},
		Setup: control.Setup{Name: spec.Name, Port: d.HostFiles.QEMU.Port()}}
	if err := host.Write(spec.Initrd); err != nil {
		return fmt.Errorf("create the emulated host's files: %w", err)
	}
	m, err := emulator.PowerOn(ctx, spec, logf)
	if err != nil {
		return fmt.Errorf("%w%s", err, consoleTail(spec.Console))
	}
	defer m.PowerCut()
	argv := append([]string{"/init"}, d.Args...)
	p, err := m.Start(emulator.Command{Argv: append(argv, "--dir", parent), Stdout: d.Out, Stderr: d.Errors})
	if err != nil {
		return err
	}
	if d.Keep {
		// On cancellation, give the demo time to save its logs.
		graceCtx, cut := context.WithCancel(context.WithoutCancel(ctx))
		defer cut()
		defer context.AfterFunc(ctx, func() {
			p.Terminate()
			time.AfterFunc(stopTimeout, cut)
		})()
		ctx = graceCtx
	}
	err = p.Wait(ctx)
	if errors.Is(err, emulator.ErrPower) {
		return fmt.Errorf("%w%s", err, consoleTail(spec.Console))
	}
	if ctx.Err() != nil {
		return err
	}
	if err := copyFromHost(ctx, m, filepath.Join(parent, testbed.KeptPattern)); err != nil {
		logf("%v", err)
	}
	return err
}

// copyFromHost copies the files in the host's directories that match pattern to the same local paths.
func copyFromHost(ctx context.Context, m *emulator.Machine, pattern string) error {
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

// consoleTail returns the end of a host's console output.
func consoleTail(console string) string {
	const maxBytes = 2000
	b, err := os.ReadFile(console)
	if err != nil || len(b) == 0 {
		return ""
	}
	return "\nlast console output:\n" + string(b[max(0, len(b)-maxBytes):])
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// logf prints a message for the user.
func logf(format string, a ...any) { fmt.Fprintf(os.Stderr, format+"\n", a...) }

// slowMachineEnv configures tests and their demos for an emulated machine whose clock advances while it is stalled.
var slowMachineEnv = []string{demo.SilenceVariable + "=3s", "POLLUX_E2E_ROUNDS=1"}

// runShell runs a shell command in a host that has pollux and, if this machine has them, the tools that its tests use.
func runShell(ctx context.Context, args []string) error {
	return runOn(ctx, lab.Lone, slowMachineEnv, time.Hour, append([]string{"sh", "-c"}, strings.Join(args, " ")))
}

// runDemo runs `pollux demo`.
func runDemo(ctx context.Context, args []string) error {
	logf("lab: the demo runs in an emulated machine, whose clock counts instructions: it takes several times as long as it reports")
	return runOn(ctx, lab.LoneBatch, nil, 30*time.Minute, append([]string{"pollux", "demo", "--short"}, args...))
}

// hostTools are this machine's commands that tests and the demo use.
var hostTools = []string{"redis-benchmark", "redis-cli", "setpriv", "ip", "swtpm"}

// countedClock warns the user how long a measurement takes.
const countedClock = "lab: unless HOST=kvm, it is measured on an emulated machine whose clock counts instructions, one a nanosecond: it takes several times as long as it reports"

// runBench runs `pollux bench`, by a clock that means something.
func runBench(ctx context.Context, args []string) error {
	logf(countedClock)
	files, err := withTools(ctx, "redis-benchmark")
	if err != nil {
		return err
	}
	kernel, initrd, err := stockGuest(ctx)
	if err != nil {
		return err
	}
	files["/guest/vmlinuz"], files["/guest/initrd"] = kernel, initrd
	args = append([]string{"pollux", "bench", "--kernel", "/guest/vmlinuz", "--initrd", "/guest/initrd", "--cmdline", lab.CPU("").GuestCmdline()}, args...)
	return lab.LoneCounted(ctx, files, logf, func(m *emulator.Machine) error {
		return runWithResults(ctx, m, args)
	})
}

// stockGuest makes a guest for `pollux bench` and returns its kernel and its initial RAM disk.
func stockGuest(ctx context.Context) (kernel, initrd string, err error) {
	k, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		return "", "", err
	}
	initrd = artifacts.Cached("bench.cpio")
	return k.Image, initrd, artifacts.WriteGuest(ctx, k, initrd, "./tests/lab/probe")
}

// withTools returns pollux and those of hostTools that this machine has; it must have those that are needed.
func withTools(ctx context.Context, needed ...string) (map[string]string, error) {
	pollux, err := lab.Binary(ctx)
	if err != nil {
		return nil, err
	}
	files := map[string]string{"/bin/pollux": pollux}
	for _, name := range hostTools {
		if err := addExecutable(ctx, files, name); err != nil && slices.Contains(needed, name) {
			return nil, fmt.Errorf("%w; as root: sh tests/setup.sh test", err)
		}
	}
	return files, nil
}

// host is lab.Lone, or one like it.
type host func(ctx context.Context, files map[string]string, logf func(format string, a ...any), use func(*emulator.Machine) error) error

func runOn(ctx context.Context, host host, env []string, limit time.Duration, argv []string) error {
	files, err := withTools(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return host(ctx, files, logf, func(m *emulator.Machine) error {
		return m.Run(ctx, emulator.Command{Argv: argv, Env: env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr})
	})
}

// runCampaign runs `pollux-campaign`, with a kernel that can make a line bad.
func runCampaign(ctx context.Context, args []string) error {
	files := make(map[string]string)
	for name, source := range map[string]string{"/bin/pollux": "./cmd/pollux", "/bin/pollux-campaign": "./tests/campaign/cmd/pollux-campaign"} {
		executable, err := artifacts.Binary(ctx, source)
		if err != nil {
			return err
		}
		files[name] = executable
	}
	if err := addExecutable(ctx, files, "redis-benchmark"); err != nil {
		return fmt.Errorf("%w; as root: sh tests/setup.sh demo", err)
	}
	logf("lab: the campaign runs in an emulated machine: everything takes several times as long as on a real one")
	return lab.LoneWith(ctx, []string{"sch_netem"}, files, logf, func(m *emulator.Machine) error {
		argv := append([]string{"pollux-campaign", "--emulated"}, args...)
		return m.Run(ctx, emulator.Command{Argv: argv, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr})
	})
}

// addExecutable adds an executable of this machine with its libraries.
func addExecutable(ctx context.Context, files map[string]string, name string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	libraries, err := artifacts.Libraries(ctx, "", path)
	if err != nil {
		return err
	}
	if !filepath.IsAbs(name) {
		name = "/usr/bin/" + name
	}
	files[name] = path
	for _, l := range libraries {
		files[l] = l
	}
	return nil
}

// runTest runs a test binary as `go test -exec` asks for it: in the package's folder, with what lies in that.
func runTest(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("exec: which test binary?")
	}
	binary, err := filepath.Abs(args[0])
	if err != nil {
		return err
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	make, err := lab.Emulator(ctx, "")
	if err != nil {
		return err
	}
	limit := 10 * time.Minute
	for _, a := range args[1:] {
		if v, ok := strings.CutPrefix(a, "-test.timeout="); ok {
			if d, err := time.ParseDuration(v); err == nil && d > 0 {
				limit = d + make.BootTimeout()
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	files := map[string]string{"/test/" + filepath.Base(binary): binary}
	if err := addTree(files, filepath.Join(dir, "testdata")); err != nil {
		return err
	}
	// End-to-end tests expect the binary here.
	if p := filepath.Join(artifacts.Root(), "bin", "pollux"); exists(p) {
		files[p] = p
	}
	files[filepath.Join(artifacts.Root(), "go.mod")] = filepath.Join(artifacts.Root(), "go.mod")
	e2e, wanted := dir == filepath.Join(artifacts.Root(), "tests", "e2e"), hostTools
	if e2e {
		wanted = append([]string{"nft", "/sbin/mkfs.xfs"}, hostTools...)
	}
	for _, name := range wanted {
		if err := addExecutable(ctx, files, name); err != nil {
			logf("lab: %v", err) // the tests that need it report that
		}
	}
	for _, p := range []string{firmware.DefaultCode, firmware.DefaultVars, firmware.DefaultBIOS, firmware.DefaultVGABIOS} {
		if dir == filepath.Join(artifacts.Root(), "vmm") && exists(p) {
			files[p] = p
		}
	}
	start := lab.Lone
	// In real time, the daemons of a whole cluster leave a slow host no time for the guest.
	if os.Getenv("POLLUX_LAB_COUNTED") != "" || e2e {
		start = lab.LoneSlow
	}
	return start(ctx, files, logf, func(m *emulator.Machine) error {
		if _, err := m.Exec(ctx, nil, "mkdir", "-p", dir); err != nil {
			return err
		}
		c := emulator.Command{
			Argv: append([]string{"/test/" + filepath.Base(binary)}, args[1:]...), Dir: dir,
			Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Env: slowMachineEnv,
		}
		for _, v := range os.Environ() {
			if strings.HasPrefix(v, "POLLUX_") || strings.HasPrefix(v, "GOTRACEBACK=") || strings.HasPrefix(v, "GODEBUG=") {
				c.Env = append(c.Env, v)
			}
		}
		return m.Run(ctx, c)
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// addTree adds a folder's files under the paths that they have here.
func addTree(files map[string]string, dir string) error {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files[path] = path
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

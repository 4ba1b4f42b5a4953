package lab

import (
	"errors"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/control"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

func needEmulation(t *testing.T) {
	t.Helper()
	if artifacts.Nested() {
		t.Skip("needs lab: it uses particular emulated hardware, so run it without HOST=kvm")
	}
}

// An emulated host stands in for a physical machine. It starts a host as HOST=kvm does, and that one runs a guest.
func TestNestedHost(t *testing.T) {
	const inside = "POLLUX_LAB_OUTER_HOST"
	if os.Getenv(inside) != "" {
		runNestedHost(t)
		return
	}
	Need(t)
	needEmulation(t)
	ctx, dir := t.Context(), t.TempDir()
	kernel, errKernel := artifacts.Fetch(ctx, DefaultKernel)
	pollux, errPollux := artifacts.Binary(ctx, "./cmd/pollux")
	qemu, errQEMU := artifacts.Tool("qemu-system-x86_64")
	libraries, errLibraries := artifacts.Libraries(ctx, "", qemu)
	self, err := os.Executable()
	if err = errors.Join(err, errKernel, errPollux, errQEMU, errLibraries); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/test": self, "/kernel": kernel.Image, "/initrd": dir + "/initrd", "/qemu/qemu": qemu, "/bin/qemu-system-x86_64": dir + "/qemu"}
	for _, l := range libraries {
		files[l] = l
	}
	for _, rom := range []string{"bios-256k.bin", "linuxboot_dma.bin", "kvmvapic.bin"} {
		if files["/qemu/"+rom], err = (artifacts.QEMU{}).Firmware(rom); err != nil {
			t.Fatal(err)
		}
	}
	inner := artifacts.Host{Kernel: kernel, Drivers: emulator.QEMU{}.Drivers(emulator.Spec{}), Setup: control.Setup{Name: "inner", Port: control.PortName}, Files: map[string]string{"/bin/pollux": pollux}}
	const wrapper = "#!/bin/sh\nexec /qemu/qemu \"$@\" -L /qemu\n"
	if err := errors.Join(inner.Write(ctx, dir+"/initrd"), os.WriteFile(dir+"/qemu", []byte(wrapper), 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := LoneBatch(ctx, files, t.Logf, func(m *emulator.Machine) error {
		return m.Run(ctx, emulator.Command{Argv: []string{"/test", "-test.timeout=5m", "-test.run=^TestNestedHost$"}, Env: []string{inside + "=1"}, Stdout: t.Output(), Stderr: t.Output()})
	}); err != nil {
		t.Fatal(err)
	}
}

func runNestedHost(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	qemu, err := Emulator(ctx, KVM)
	if err != nil {
		t.Fatal(err)
	}
	m, err := emulator.PowerOn(ctx, emulator.Spec{Backend: qemu, Name: "inner", Kernel: "/kernel", Initrd: "/initrd", Console: "/console", MemoryMiB: 768}, t.Logf)
	if err != nil {
		console, _ := os.ReadFile("/console")
		t.Fatalf("%v\n%s", err, console)
	}
	defer m.PowerCut()
	const boot = `pollux vm run --kernel builtin:ledger --memory 64M >/out 2>&1 &
until grep '^ledger: TSC' /out; do kill -0 $! || { cat /out; exit 1; }; sleep 1; done`
	if out, err := m.Exec(ctx, nil, "sh", "-c", boot); err != nil {
		t.Fatal(out, err)
	}
}

package artifacts

import (
	"context"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/tools/emulated"
	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// HostModules are what a lab host's kernel needs to run Pollux, besides the drivers of its hardware.
var HostModules = []string{"ext4", "crc32c_generic", "loop", "tun", "bridge", "veth", "sch_ingress", "cls_u32", "act_mirred"}

// Host is what goes into a lab host's initial RAM disk.
type Host struct {
	Kernel  *Kernel
	Drivers []string // loaded first
	Modules []string // besides HostModules, loaded last
	Setup   control.Setup
	Files   map[string]string // path in the host: executable or file of this machine
	CalmKVM bool              // for guests with firmware: see CalmKVM
}

// Write makes the initial RAM disk.
func (h Host) Write(ctx context.Context, file string) error {
	agent, err := Binary(ctx, "./tests/lab/agent")
	if err != nil {
		return err
	}
	busybox, err := Tool("busybox")
	if err != nil {
		return err
	}
	files := maps.Clone(h.Files)
	if files == nil {
		files = make(map[string]string)
	}
	files["/bin/busybox"] = busybox
	host := emulated.Host{Kernel: h.Kernel, Modules: slices.Concat(h.Drivers, HostModules, h.Modules), Init: agent, Setup: h.Setup, Files: files}
	if h.CalmKVM && !Nested() {
		host.PatchModule = func(name string, module []byte) ([]byte, error) {
			if name != "kvm_amd" {
				return module, nil
			}
			return CalmKVM(module)
		}
	}
	return host.Write(file)
}

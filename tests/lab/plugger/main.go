// Command plugger runs on a lab host. It boots the guest of tests/lab/plug_test.go, plugs and unplugs a disk and a NIC,
// and checks what the guest prints about them. Its arguments are a kernel, an initial RAM disk and a command line, or a
// disk for the firmware to boot.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/firmware"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/tap"
)

const (
	diskSlot, nicSlot = 8, 7
	both              = "devices: vdb=pollux-1,2048,kept eth0=02:00:00:00:00:07;"
	none              = "devices:;"
)

type file struct {
	*os.File
	size int64
}

func (f file) Size() int64 { return f.size }

// open opens a disk, and makes it that large where size is not 0.
func open(path string, size int64) file {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must(err)
	if size != 0 {
		must(f.Truncate(size))
	}
	info, err := f.Stat()
	must(err)
	return file{f, info.Size()}
}

// output records what the guest prints, and counts its frames.
type output struct {
	mu      sync.Mutex
	printed []byte
	frames  atomic.Int64
}

func (o *output) Transmit(int, []byte)                { o.frames.Add(1) }
func (o *output) Agent([]byte)                        {}
func (o *output) DiskWritten(int, int64, []byte) bool { return false }
func (o *output) DiskZeroed(int, int64, int64, bool)  {}

func (o *output) Console(p []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.printed = append(o.printed, p...)
	fmt.Print(string(p))
}

// expect waits until the guest prints a text, ignoring earlier output.
func (o *output) expect(text string) {
	o.mu.Lock()
	o.printed = nil
	o.mu.Unlock()
	until(text, func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		return bytes.Contains(o.printed, []byte(text))
	})
}

// until has no end of its own: the test has one.
func until(what string, is func() bool) {
	for !is() {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Printf("plugger: has seen %q\n", what)
}

func must(err error) {
	if err != nil {
		fmt.Println("plugger:", err)
		os.Exit(1)
	}
}

func main() {
	out, states := &output{}, make(chan []byte, 1)
	cfg := vmm.Config{MemoryBytes: 128 << 20, CPUs: 1, FirstSlot: nicSlot, Output: out, OnPause: func(p *vmm.Pause) bool {
		state, err := p.State()
		must(err)
		states <- state
		return false
	}}
	var err error
	if len(os.Args) == 4 {
		cfg.Cmdline, cfg.Disks = os.Args[3], []vmm.DiskConfig{{File: open("/first", 1<<20)}}
		cfg.Kernel, err = os.ReadFile(os.Args[1])
		must(err)
		cfg.Initrd, err = os.ReadFile(os.Args[2])
	} else {
		cfg.MemoryBytes, cfg.Disks = 320<<20, []vmm.DiskConfig{{File: open(os.Args[1], 0)}}
		cfg.Firmware = &vmm.FirmwareConfig{File: open("/vars", platform.FlashSize)}
		cfg.Firmware.Image, err = firmware.ReadImage("", "")
	}
	must(err)
	m, err := vmm.New(cfg)
	must(err)
	// goOn resumes the guest from a saved state, as after a failover.
	goOn := func() {
		m.RequestPause()
		state := <-states
		must(errors.Join(m.Stop(), m.LoadState(state), m.Start()))
	}
	must(errors.Join(m.Boot(), m.Start()))
	out.expect(none)
	goOn()
	until("that the guest listens", m.Pluggable)

	t, err := tap.Open("plug0", tap.Options{})
	must(err)
	must(m.AddDisk(vmm.DiskConfig{File: open("/plugged", 1<<20), Slot: diskSlot}))
	must(m.AddNet(vmm.NetConfig{Tap: t, MAC: net.HardwareAddr{2, 0, 0, 0, 0, 7}, Slot: nicSlot}))
	m.SetDesired(diskSlot, vmm.Plugged)
	m.SetDesired(nicSlot, vmm.Plugged)
	out.expect(both)
	goOn()
	sent := out.frames.Load()
	out.expect(both)
	until("frames on the NIC", func() bool { return out.frames.Load() > sent })

	until("that both are ejected", func() bool {
		disk, nic := m.SetDesired(diskSlot, vmm.Ejected), m.SetDesired(nicSlot, vmm.Ejected)
		return !disk && !nic
	})
	out.expect(none)

	// It finds them at its boot, too.
	m.SetDesired(diskSlot, vmm.Plugged)
	m.SetDesired(nicSlot, vmm.Plugged)
	out.expect(both)
	must(m.Reset(nil))
	out.expect(both)
	must(m.Close())
}

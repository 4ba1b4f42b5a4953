package hostinit

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/netns"
	"github.com/pollux-ha/pollux/tools/emulated/control"
)

func readSetup() (s control.Setup, err error) {
	b, err := os.ReadFile(control.SetupFile)
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		return s, fmt.Errorf("read the host configuration: %w", err)
	}
	return s, nil
}

// setUp applies the host's configuration.
func setUp(s control.Setup) error {
	errs := []error{checkFlags(), seedRandom(s.Seed), unix.Sethostname([]byte(s.Name)), netns.Prepare()}
	for _, c := range s.Cards {
		if err := setUpNIC(c); err != nil {
			errs = append(errs, fmt.Errorf("NIC %s: %w", c.Name, err))
		}
	}
	for _, d := range s.Disks {
		if err := mount(d); err != nil {
			errs = append(errs, fmt.Errorf("disk %s: %w", d.Serial, err))
		}
	}
	return errors.Join(errs...)
}

// seedRandom adds seed to the kernel's entropy pool, and credits it.
func seedRandom(seed []byte) error {
	f, err := os.OpenFile("/dev/random", os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	// struct rand_pool_info
	pool := struct {
		bits, size int32
		seed       [control.SeedBytes]byte
	}{bits: 8 * control.SeedBytes, size: control.SeedBytes}
	copy(pool.seed[:], seed)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), unix.RNDADDENTROPY, uintptr(unsafe.Pointer(&pool))); errno != 0 {
		return fmt.Errorf("seed the random number generator: %w", errno)
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), unix.RNDRESEEDCRNG, 0); errno != 0 {
		return fmt.Errorf("reseed the random number generator: %w", errno)
	}
	return nil
}

// await polls find until it succeeds, because devices appear shortly after their driver is loaded.
func await[T any](what string, find func() (T, bool)) (T, error) {
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if v, ok := find(); ok {
			return v, nil
		} else if time.Now().After(deadline) {
			return v, fmt.Errorf("%s not found", what)
		}
	}
}

func setUpNIC(c control.NIC) error {
	link, err := await("NIC with the address "+c.MAC, func() (netlink.Link, bool) {
		links, _ := netlink.LinkList()
		for _, l := range links {
			if l.Attrs().HardwareAddr.String() == c.MAC && l.Type() == "device" {
				return l, true
			}
		}
		return nil, false
	})
	if err != nil {
		return err
	}
	if err := netlink.LinkSetName(link, c.Name); err != nil {
		return fmt.Errorf("rename: %w", err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("up: %w", err)
	}
	addressed := link
	if c.Bridge != "" {
		if err := netns.AddBridge(c.Bridge); err != nil {
			return err
		}
		if addressed, err = netlink.LinkByName(c.Bridge); err != nil {
			return err
		}
		if err := netlink.LinkSetMaster(link, addressed); err != nil {
			return fmt.Errorf("attach to %s: %w", c.Bridge, err)
		}
	}
	ip, subnet, err := net.ParseCIDR(c.Address)
	if err != nil {
		return err
	}
	return netlink.AddrAdd(addressed, &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: subnet.Mask}})
}

func mount(d control.Disk) error {
	device, err := await("disk with that serial number", func() (string, bool) {
		// An ATA disk carries it as its model, because the emulator sets the serial number.
		for _, pattern := range []string{"/sys/block/vd*/serial", "/sys/block/sd*/device/model"} {
			found, _ := filepath.Glob(pattern)
			for _, f := range found {
				if b, err := os.ReadFile(f); err == nil && strings.TrimSpace(string(b)) == d.Serial {
					return "/dev/" + strings.Split(f, "/")[3], true
				}
			}
		}
		return "", false
	})
	if err != nil {
		return err
	}
	if d.Mount == "" {
		return nil
	}
	var flags uintptr = unix.MS_NOATIME
	if d.ReadOnly {
		flags |= unix.MS_RDONLY
	}
	if err := os.MkdirAll(d.Mount, 0o755); err != nil {
		return err
	}
	return unix.Mount(device, d.Mount, "ext4", flags, "")
}

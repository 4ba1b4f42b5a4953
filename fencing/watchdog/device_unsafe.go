package watchdog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// From include/uapi/linux/watchdog.h.
const (
	optionSetTimeout = 0x0080 // WDIOF_SETTIMEOUT
	optionMagicClose = 0x0100 // WDIOF_MAGICCLOSE
	disableCard      = 0x0001 // WDIOS_DISABLECARD
)

// watchdogInfo is struct watchdog_info.
type watchdogInfo struct {
	Options  uint32
	Firmware uint32
	Identity [32]byte
}

type device struct{ *os.File }

// Open opens a watchdog device, which arms it.
func Open(path string) (File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%w: another program has it, such as systemd (RuntimeWatchdogSec= in system.conf), watchdog(8) or sbd; name another device", err)
	}
	if err != nil {
		return nil, err
	}
	return device{f}, nil
}

func (d device) Info() (Info, error) {
	var i watchdogInfo
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.WDIOC_GETSUPPORT, uintptr(unsafe.Pointer(&i))); e != 0 {
		return Info{}, fmt.Errorf("WDIOC_GETSUPPORT: %w", e)
	}
	identity, _, _ := bytes.Cut(i.Identity[:], []byte{0})
	return Info{Identity: string(identity), MagicClose: i.Options&optionMagicClose != 0, Timeout: i.Options&optionSetTimeout != 0}, nil
}

func (d device) SetTimeout(seconds int) (int, error) {
	n := int32(seconds)
	_, _, e := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.WDIOC_SETTIMEOUT, uintptr(unsafe.Pointer(&n)))
	if e == 0 {
		return int(n), nil // the driver writes back the timeout that it chose
	}
	// Many drivers refuse a timeout that exceeds their hardware's limit, and keep their own.
	if _, _, own := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.WDIOC_GETTIMEOUT, uintptr(unsafe.Pointer(&n))); own != 0 {
		return 0, fmt.Errorf("WDIOC_SETTIMEOUT: %w", e)
	}
	return int(n), nil
}

// Stop disarms the device. watchdog_stop in drivers/watchdog/watchdog_dev.c returns EBUSY if nowayout is set. A driver
// that does not support the call is disarmed by the magic close.
func (d device) Stop() error {
	option := int32(disableCard)
	_, _, e := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.WDIOC_SETOPTIONS, uintptr(unsafe.Pointer(&option)))
	switch e {
	case 0:
		return nil
	case unix.EBUSY:
		return ErrNoWayOut
	}
	return fmt.Errorf("WDIOC_SETOPTIONS: %w", e)
}

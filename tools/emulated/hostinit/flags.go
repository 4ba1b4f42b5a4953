package hostinit

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// checkFlags returns an error unless a comparison's result survives a page fault. If the write of a setcc instruction
// faults, QEMU 7.2 restarts it with the flags that the first attempt left behind. No result from such a host can be
// trusted.
func checkFlags() error {
	page, err := unix.Mmap(-1, 0, unix.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate memory for the CPU check: %w", err)
	}
	defer unix.Munmap(page) //nolint:errcheck // it was mapped
	positive := page[0] > 0 // this read maps the kernel's zero page, so the next write faults
	result := (*bool)(unsafe.Pointer(&page[1]))
	if setPositive(result, int(page[0])); positive || *result {
		return errors.New("the emulator is faulty: 0 > 0 is true when the result's page faults")
	}
	return nil
}

// setPositive stores n > 0 with a single instruction.
//
//go:noinline
func setPositive(to *bool, n int) { *to = n > 0 }

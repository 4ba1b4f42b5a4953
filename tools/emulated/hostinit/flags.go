package hostinit

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// checkFlags says whether a comparison's result survives a page fault. QEMU 7.2 emulates a setcc instruction whose write
// faults with other flags the second time (such a write begins again, with what the first attempt has left): whatever a host on it shows is worth nothing.
func checkFlags() error {
	page, err := unix.Mmap(-1, 0, unix.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate memory for the CPU check: %w", err)
	}
	defer unix.Munmap(page) //nolint:errcheck // it was mapped
	positive := page[0] > 0 // after this read the page is the kernel's page of zeros, and a write to it faults
	result := (*bool)(unsafe.Pointer(&page[1]))
	if setPositive(result, int(page[0])); positive || *result {
		return errors.New("the emulator is faulty: 0 > 0 is true when the result's page faults")
	}
	return nil
}

// setPositive notes whether n is positive, by one instruction.
//
//go:noinline
func setPositive(to *bool, n int) { *to = n > 0 }

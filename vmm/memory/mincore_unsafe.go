package memory

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// mincore sets the lowest bit of each page's byte if the page is resident (mincore(2)). Unused and swapped-out pages
// are not.
func mincore(mem, pages []byte) error {
	_, _, e := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(unsafe.SliceData(mem))), uintptr(len(mem)), uintptr(unsafe.Pointer(unsafe.SliceData(pages))))
	if e != 0 {
		return e
	}
	return nil
}

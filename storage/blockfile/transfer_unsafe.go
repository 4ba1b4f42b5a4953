package blockfile

import (
	"io"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// A goroutine in a system call keeps its P until the runtime's monitor takes it away, which can take 20 ms. A deep
// queue would occupy all Ps, which limits its depth and stalls every other goroutine. So calls beyond one per CPU hand
// their P off at once.
var transfers atomic.Int32

// minPlain is how many concurrent calls never hand off their P, which saves that cost for the few workers that serve
// the page cache.
const minPlain = 4

// ReadAt is f.ReadAt for many concurrent callers.
func ReadAt(f *os.File, p []byte, offset int64) (int, error) {
	return transfer(f, "read", syscall.SYS_PREAD64, p, offset, io.EOF)
}

// WriteAt is f.WriteAt for many concurrent callers. Unlike f.WriteAt, it counts the bytes that were written before an
// error.
func WriteAt(f *os.File, p []byte, offset int64) (int, error) {
	return transfer(f, "write", syscall.SYS_PWRITE64, p, offset, io.ErrShortWrite)
}

func transfer(f *os.File, op string, trap uintptr, p []byte, offset int64, short error) (int, error) {
	defer transfers.Add(-1)
	call := plainCall
	if int(transfers.Add(1)) > max(runtime.NumCPU(), minPlain) {
		call = blockingCall
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}
	done := 0
	if raw.Control(func(fd uintptr) {
		for done < len(p) && err == nil {
			switch n, errno := call(trap, fd, &p[done], len(p)-done, offset+int64(done)); {
			case errno == syscall.EINTR:
			case errno != 0:
				err = &os.PathError{Op: op, Path: f.Name(), Err: errno}
			case n == 0:
				err = short
			default:
				done += int(n)
			}
		}
	}) != nil {
		return 0, &os.PathError{Op: op, Path: f.Name(), Err: os.ErrClosed}
	}
	return done, err
}

func plainCall(trap, fd uintptr, p *byte, n int, offset int64) (uintptr, syscall.Errno) {
	r, _, errno := syscall.Syscall6(trap, fd, uintptr(unsafe.Pointer(p)), uintptr(n), uintptr(offset), 0, 0)
	return r, errno
}

// blockingCall must not grow the stack while it has no P.
//
//go:nosplit
//go:norace
//go:noinline
func blockingCall(trap, fd uintptr, p *byte, n int, offset int64) (uintptr, syscall.Errno) {
	entersyscallblock()
	r, _, errno := syscall.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(p)), uintptr(n), uintptr(offset), 0, 0)
	exitsyscall()
	return r, errno
}

// The runtime keeps these two available to other packages (https://go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// Aligned reports whether a buffer's address and length, and the offset, are multiples of unit, a power of two.
func Aligned(p []byte, offset, unit int64) bool {
	return (int64(uintptr(unsafe.Pointer(unsafe.SliceData(p))))|int64(len(p))|offset)&(unit-1) == 0
}

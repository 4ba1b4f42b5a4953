package kvm

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A thread that waits in a guarded system call survives a SIGBUS, and reports it. Go's handler would end the process.
func TestGuardedCallLivesThroughBusErrors(t *testing.T) {
	if err := catchBusErrors(); err != nil {
		t.Fatal(err)
	}
	const errors = 200
	tid, next, received := make(chan int), make(chan struct{}), make(chan BusError)
	e := new(busError)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		tid <- unix.Gettid()
		for range errors {
			<-next
			for {
				if errno := guardedCall(e, unix.SYS_PAUSE, 0, 0, 0); errno != unix.EINTR {
					t.Errorf("pause: %v", errno)
				}
				// One of Go's own signals may have ended it.
				if reported, ok := e.take(); ok {
					received <- reported
					break
				}
			}
		}
	}()
	to := <-tid
	for n := range uint64(errors) {
		next <- struct{}{}
		awaitSleep(t, to)
		// Only the thread itself could send a code of the kernel's.
		info := [16]uint64{0: uint64(unix.SIGBUS), 1: uint64(uint32(0xffff_ffff)), 2: 0x7000_0000_1000 + n}
		if _, _, errno := unix.Syscall6(unix.SYS_RT_TGSIGQUEUEINFO, uintptr(os.Getpid()), uintptr(to), uintptr(unix.SIGBUS),
			uintptr(unsafe.Pointer(&info)), 0, 0); errno != 0 {
			t.Fatal(errno)
		}
		if got := <-received; got.Addr != info[2] || got.Code != -1 {
			t.Fatalf("received %+v, want address %#x with code -1", got, info[2])
		}
		if n%50 == 0 {
			runtime.GC()
		}
	}
}

// awaitSleep waits until a thread is in the system call pause.
func awaitSleep(t *testing.T, tid int) {
	t.Helper()
	for {
		b, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/syscall", tid))
		if err != nil {
			t.Skipf("needs a kernel that shows system calls in /proc: %v", err)
		}
		if len(b) > 3 && string(b[:3]) == "34 " {
			return
		}
		runtime.Gosched()
	}
}

// Everything else still reaches Go: a fault of its own code is a panic that can be recovered.
func TestOtherBusErrorsAreGos(t *testing.T) {
	if err := catchBusErrors(); err != nil {
		t.Fatal(err)
	}
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ, unix.MAP_SHARED) // behind the file's end
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(mem)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		r := recover()
		if a, ok := r.(interface{ Addr() uintptr }); !ok || a.Addr() != uintptr(unsafe.Pointer(&mem[5])) {
			t.Errorf("recovered %v", r)
		}
	}()
	t.Errorf("read %d", mem[5])
}

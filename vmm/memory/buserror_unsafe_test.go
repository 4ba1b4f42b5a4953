package memory

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// busErrorAfter sends this thread a SIGBUS with address 0, as Linux does after a machine check that it can't recover from. Go treats it
// as a fault because it comes from the kernel, and reads the timer's ID where the address would be.
func busErrorAfter(t *testing.T, cpuTime time.Duration) {
	t.Helper()
	const sigevThreadID = 4
	event := [16]int32{2: int32(unix.SIGBUS), 3: sigevThreadID, 4: int32(unix.Gettid())} // struct sigevent
	var id int32
	if _, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_THREAD_CPUTIME_ID, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&id))); errno != 0 {
		t.Fatal(errno)
	}
	t.Cleanup(func() { _, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(id), 0, 0) })
	if id != 0 {
		t.Skip("needs the first timer of the process")
	}
	expiry := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(cpuTime))}
	if _, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(id), 0, uintptr(unsafe.Pointer(&expiry)), 0, 0, 0); errno != 0 {
		t.Fatal(errno)
	}
}

func TestBusErrorWithoutAnAddressEndsTheProcess(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r, err := New(64 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	r.OnDamage(func(int) error { return nil })
	buf := make([]byte, r.Size())
	defer func() {
		if p := recover(); !strings.Contains(fmt.Sprint(p), "unknown address") {
			t.Errorf("want a panic about the unknown address, got %v", p)
		}
	}()
	busErrorAfter(t, time.Millisecond)
	for i := 0; i < 100 && err == nil; i++ {
		err = r.Read(0, buf)
	}
}

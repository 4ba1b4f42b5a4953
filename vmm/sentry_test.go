package vmm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// early lists the threads of this process that are notified of damaged memory early, and those that have no policy.
func early(t *testing.T) (early, open []string) {
	t.Helper()
	const hasPolicy, notifiedEarly = 0x80, 0x0800_0000 // PF_MCE_PROCESS, PF_MCE_EARLY
	threads, err := filepath.Glob("/proc/self/task/*/stat")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range threads {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		s := string(b)
		flags, err := strconv.ParseUint(strings.Fields(s[strings.LastIndexByte(s, ')')+1:])[6], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		tid := filepath.Base(filepath.Dir(path))
		if flags&hasPolicy == 0 {
			open = append(open, tid)
		}
		if flags&notifiedEarly != 0 {
			early = append(early, tid)
		}
	}
	return early, open
}

// queue sends a thread a signal as the kernel does for damaged memory. A code of the kernel's only the thread itself can send.
func queue(t *testing.T, tid int, code int32, addr uint64) {
	info := siginfo{signo: int32(unix.SIGBUS), code: code, addr: addr}
	if _, _, e := unix.Syscall6(unix.SYS_RT_TGSIGQUEUEINFO, uintptr(os.Getpid()), uintptr(tid), uintptr(unix.SIGBUS), uintptr(unsafe.Pointer(&info)), 0, 0); e != 0 {
		t.Errorf("send a signal: %v", e)
	}
}

// The thread that the kernel chooses, and no other, gets signals that would end the process anywhere else.
func TestSentry(t *testing.T) {
	const signals = 500
	received := make(chan uint64, signals)
	s, err := startSentry(func(addr uint64) {
		received <- addr
		if addr < signals {
			queue(t, unix.Gettid(), busAO, addr+1)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	// Many more threads, from whichever there are.
	var wg sync.WaitGroup
	hold := make(chan struct{})
	for range 50 {
		up := make(chan struct{})
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			close(up)
			<-hold
		})
		<-up
	}
	is, open := early(t)
	if len(is) != 1 || is[0] != strconv.Itoa(s.tid) {
		t.Errorf("threads %v are notified early; the sentry is %d", is, s.tid)
	}
	if _, _, e := syscall.AllThreadsSyscall(unix.SYS_GETPID, 0, 0, 0); e != syscall.ENOTSUP && len(open) > 0 {
		t.Errorf("threads %v follow the sysctl", open)
	}
	close(hold)
	wg.Wait()
	queue(t, s.tid, -1, 1)
	for want := uint64(1); want <= signals; want++ {
		if want%100 == 0 {
			runtime.GC() // it stops the world, and signals threads
		}
		if got := <-received; got != want {
			t.Fatalf("received %d, sent %d", got, want)
		}
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	if is, _ := early(t); len(is) > 0 {
		t.Errorf("threads %v are notified early after the end", is)
	}
}

// breakPage has the kernel treat the frame behind a page as broken, as it does when a memory controller reports an
// error.
func breakPage(t *testing.T, page []byte) {
	t.Helper()
	if !kvmtest.Emulated() {
		t.Skip("needs an emulated host: it takes a physical page offline until the next boot")
	}
	const present, frameBits = 1 << 63, 1<<55 - 1 // Documentation/admin-guide/mm/pagemap.rst
	pagemap, err := os.Open("/proc/self/pagemap")
	if err != nil {
		t.Fatal(err)
	}
	defer pagemap.Close()
	var entry [8]byte
	if _, err := pagemap.ReadAt(entry[:], int64(uintptr(unsafe.Pointer(&page[0]))/memory.PageSize*8)); err != nil {
		t.Fatal(err)
	}
	e := binary.NativeEndian.Uint64(entry[:])
	if e&present == 0 || e&frameBits == 0 {
		t.Skip("needs CAP_SYS_ADMIN, to see which frame a page has")
	}
	const offline = "/sys/devices/system/memory/hard_offline_page"
	err = os.WriteFile(offline, fmt.Appendf(nil, "%#x", e&frameBits*memory.PageSize), 0)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
		t.Skipf("needs a kernel with CONFIG_MEMORY_FAILURE, and root: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// The same with a page that the kernel itself takes for broken.
func TestSentryIsNotifiedOfARealPage(t *testing.T) {
	ram, err := memory.New(memory.MinSize)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	received := make(chan uint64, 10)
	s, err := startSentry(func(addr uint64) { received <- addr })
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	const page = 7
	ram.Page(page)[0] = 1
	breakPage(t, ram.Page(page))
	select {
	case addr := <-received:
		if off, ok := offsetIn(ram.Bytes(), addr); !ok || off/memory.PageSize != page {
			t.Errorf("notified of %#x, which is page %d", addr, off/memory.PageSize)
		}
	case <-time.After(time.Minute):
		t.Fatal("no notification")
	}
	var b [memory.PageSize]byte
	if err := ram.TryReadPage(page, b[:]); !errors.Is(err, memory.ErrDamaged) {
		t.Errorf("the page can be read: %v", err)
	}
	ram.NoteDamage(page)
	b[0] = 1
	if err := ram.Repair(page, b[:]); err != nil {
		t.Fatal(err)
	}
	if got := ram.Page(page)[0]; got != 1 {
		t.Errorf("the repaired page holds %d", got)
	}
}

func TestWhatIsReportedOfDamage(t *testing.T) {
	ram, err := memory.New(memory.MinSize)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	pages, broken := make(chan MemoryFault, 1), make(chan error, 1)
	m := &Machine{ram: ram, log: zap.NewNop(), cfg: Config{OnMemoryFault: func(f MemoryFault) { pages <- f }, OnFault: func(err error) { broken <- err }}}
	address := func(b *byte) uint64 { return uint64(uintptr(unsafe.Pointer(b))) }
	poison(t, ram, 7)
	m.handleEarlyMCE(address(&ram.Page(7)[0]))
	if f := <-pages; f.Page != 7 || f.GPA != 7*memory.PageSize || !f.Optional {
		t.Errorf("%+v", f)
	}
	m.handleEarlyMCE(address(new(byte))) // the process's own memory: there is no copy of that
	if err := <-broken; err == nil {
		t.Error("no fault")
	}
}

// A repaired page breaks again. Whether it can be read is tested on a thread that survives the result: the sentry's
// thread does not.
func TestSentryIsNotifiedOfARepairedPage(t *testing.T) {
	ram, err := memory.New(memory.MinSize)
	if err != nil {
		t.Fatal(err)
	}
	defer ram.Close()
	const page = 7
	poison(t, ram, page)
	ram.NoteDamage(page)
	if err := ram.Repair(page, make([]byte, memory.PageSize)); err != nil {
		t.Fatal(err)
	}
	poison(t, ram, page)
	pages := make(chan MemoryFault, 1)
	m := &Machine{ram: ram, log: zap.NewNop(), cfg: Config{OnMemoryFault: func(f MemoryFault) { pages <- f }}}
	s, err := startSentry(m.handleEarlyMCE)
	if err != nil {
		t.Fatal(err)
	}
	queue(t, s.tid, -1, uint64(uintptr(unsafe.Pointer(&ram.Page(page)[0]))))
	if f := <-pages; f.Page != page {
		t.Errorf("%+v", f)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
}

package process

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// What a process has done is known while it lives.
func TestWork(t *testing.T) {
	p := &Process{proc: &os.Process{Pid: os.Getpid()}}
	if cpuTime, written, err := p.Work(); err != nil || cpuTime < 0 {
		t.Errorf("%v, %d bytes, %v", cpuTime, written, err)
	}
	ended := exec.Command("/bin/true")
	if err := ended.Run(); err != nil {
		t.Fatal(err)
	}
	p.proc = ended.Process
	if _, _, err := p.Work(); err == nil {
		t.Error("one that has ended has done something")
	}
}

// The figures of a process are those that the kernel gives it in other ways.
func TestUsage(t *testing.T) {
	p := &Process{proc: &os.Process{Pid: os.Getpid()}}
	spent := func() int64 {
		var now unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now); err != nil {
			t.Fatal(err)
		}
		return now.Nano() / 1e6
	}
	before, err := p.Usage()
	if err != nil {
		t.Fatal(err)
	}
	const bytes = 64 << 20
	memory, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS|unix.MAP_POPULATE) // as a guest's
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(memory)
	least := spent()
	for least < 200 {
		least = spent()
	}
	u, err := p.Usage()
	if most := spent(); err != nil || u.GuestMs != 0 || u.AllMs < least-2*tick.Milliseconds() || u.AllMs > most {
		t.Errorf("%+v after %d to %d ms, %v", u, least, most, err)
	}
	if grown := int64(u.MemoryBytes - before.MemoryBytes); grown < bytes/2 || grown > 2*bytes {
		t.Errorf("it has grown by %d bytes", grown)
	}
}

// BenchmarkUsage measures the cost of sampling one process.
func BenchmarkUsage(b *testing.B) {
	p := &Process{proc: &os.Process{Pid: os.Getpid()}}
	for b.Loop() {
		if _, err := p.Usage(); err != nil {
			b.Fatal(err)
		}
	}
}

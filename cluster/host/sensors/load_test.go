package sensors

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Each byte counts once, at the device that moves it, and nothing jumps when devices or processes come and go.
func TestLoad(t *testing.T) {
	proc, sys := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, bus := range map[string]string{"block/sda": "pci0", "block/sdb": "pci0", "block/dm-0": "virtual", "class/net/eth0": "pci0", "class/net/br0": "virtual"} {
		must(os.MkdirAll(filepath.Dir(filepath.Join(sys, name)), 0o700))
		must(os.Symlink("../devices/"+bus+"/"+name, filepath.Join(sys, name)))
	}
	write := func(name, text string) { must(os.WriteFile(filepath.Join(proc, name), []byte(text), 0o600)) }
	write("stat", "cpu  100 10 20 800 50 1 2 7 60 0\ncpu0 0 0 0 0 0 0 0 0 0 0\ncpu1 0 0 0 0 0 0 0 0 0 0\n")
	write("meminfo", "MemTotal: 1000 kB\nMemFree: 10 kB\nMemAvailable: 400 kB\n")
	must(os.Mkdir(filepath.Join(proc, "net"), 0o700))

	l := NewLoad(proc, sys)
	if h, _ := l.Last(0); h != nil {
		t.Errorf("before the first sample: %+v", h)
	}
	p, q := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "a", Incarnation: 2}
	sample := func(second, n int, disks []string, processes map[raftstate.ProcessID]hostinfo.Usage) string {
		stats, nics := "", "head\nhead\n"
		for _, d := range disks {
			stats += fmt.Sprintf("8 0 %s 1 0 %d 0 1 0 %d 0 0 0 0\n", d, n, 2*n)
		}
		for _, c := range []string{"eth0", "br0"} {
			nics += fmt.Sprintf("%s: %d 0 0 0 0 0 0 0 %d 0 0 0 0 0 0 0\n", c, n, 3*n)
		}
		write("diskstats", stats)
		write("net/dev", nics)
		must(l.Sample(time.Duration(second)*time.Second, processes))
		h, reported := l.Last(0)
		return fmt.Sprint(h.Disk, h.Net, h.GuestsMs, h.OverheadMs, reported[p])
	}
	one, two := []string{"sda", "sda1", "dm-0"}, []string{"sda", "sda1", "dm-0", "sdb"}
	for i, c := range [][2]string{
		{sample(1, 1000, one, map[raftstate.ProcessID]hostinfo.Usage{p: {AllMs: 550, GuestMs: 500}}), "&{0 0} &{0 0} 0 0 &{0 0 0}"},
		{sample(2, 1010, two, map[raftstate.ProcessID]hostinfo.Usage{p: {AllMs: 650, GuestMs: 620}, q: {AllMs: 9000}}), "&{5120 10240} &{10 30} 100 0 &{100 100 0}"},
		{sample(3, 1011, two, map[raftstate.ProcessID]hostinfo.Usage{p: {AllMs: 680, GuestMs: 630}, q: {AllMs: 9010}}), "&{6144 12288} &{11 33} 110 30 &{130 110 0}"},
		{sample(4, 5, one, nil), "&{6144 12288} &{11 33} 110 30 <nil>"},
		{sample(5, 6, nil, nil), "<nil> &{12 36} 110 30 <nil>"},
	} {
		if c[0] != c[1] {
			t.Errorf("sample %d: %s, want %s", i+1, c[0], c[1])
		}
	}
	if h, _ := l.Last(5 * time.Second); h.CPUs != 2 || h.BusyMs != 1400 || h.AllMs != 9900 || h.MemoryBytes != 1000<<10 || h.AvailableBytes != 400<<10 || h.WaitMs != nil {
		t.Errorf("%+v", h)
	}
	for _, c := range []struct {
		times     string
		saturated bool
	}{{"190 10 20 810", true}, {"270 10 20 830", false}} {
		write("stat", "cpu  "+c.times+" 50 1 2 7 60 0\ncpu0 0 0 0 0 0 0 0 0 0 0\n")
		if sample(5, 6, nil, nil); l.Saturated(5*time.Second) != c.saturated || l.Saturated(6*time.Second) {
			t.Errorf("with %s: saturated is not %t, or an old sample counts", c.times, c.saturated)
		}
	}
	must(os.Remove(filepath.Join(proc, "stat")))
	if err := l.Sample(6*time.Second, nil); err == nil {
		t.Error("a sample without /proc/stat")
	}
	if h, _ := l.Last(6 * time.Second); h != nil {
		t.Errorf("an old sample is reported: %+v", h)
	}
}

func TestLoadOfThisMachine(t *testing.T) {
	l := NewLoad("/proc", "/sys")
	if err := l.Sample(time.Second, nil); err != nil {
		t.Fatal(err)
	}
	if h, _ := l.Last(0); h.CPUs < runtime.NumCPU() || h.BusyMs <= 0 || h.BusyMs > h.AllMs || h.AvailableBytes == 0 || h.AvailableBytes > h.MemoryBytes {
		t.Errorf("%+v", h)
	}
}

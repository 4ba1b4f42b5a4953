package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

const benchDiskBytes = 128 << 20

// ioLoad is what a guest asks of its disk.
type ioLoad struct {
	name                   string
	size, depth, requests  int
	read, random           bool
	cached, sparse         bool // the file's state at the start
	flushEvery, smallEvery int  // in requests. A small one has 4 KiB
}

// plainDisk does all I/O through one descriptor.
type plainDisk struct{ *os.File }

func (d plainDisk) Size() int64                             { return benchDiskBytes }
func (d plainDisk) Sync() error                             { return blockfile.Sync(d.File) }
func (d plainDisk) ReadAt(p []byte, off int64) (int, error) { return blockfile.ReadAt(d.File, p, off) }
func (d plainDisk) WriteAt(p []byte, off int64) (int, error) {
	return blockfile.WriteAt(d.File, p, off)
}

// BenchmarkDirectIO compares direct I/O, and Disk's choice, with buffered I/O on XFS: the median ratios of throughput and of this
// A data plane has at least six more Ps than CPUs: set GOMAXPROCS accordingly.
func BenchmarkDirectIO(b *testing.B) {
	device := loopdev.New(b, 512<<20, 512)
	loopdev.Uncached(b, device)
	path := filepath.Join(loopdev.MountDevice(b, device, "xfs"), "disk")
	d, err := OpenDisk(b.Context(), path, benchDiskBytes, false)
	if err != nil {
		b.Fatal(err)
	}
	defer d.Close()
	direct, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		b.Fatal(err)
	}
	defer direct.Close()
	for _, l := range []ioLoad{
		{name: "read-random-cached", size: 8 << 10, depth: 32, requests: 4096, read: true, random: true, cached: true},
		{name: "read-random", size: 8 << 10, depth: 1, requests: 512, read: true, random: true},
		{name: "read-random", size: 8 << 10, depth: 32, requests: 4096, read: true, random: true},
		{name: "read-cached", size: 1 << 20, depth: 8, requests: 128, read: true, cached: true},
		{name: "read", size: 1 << 20, depth: 8, requests: 128, read: true},
		{name: "read-random", size: 256 << 10, depth: 32, requests: 512, read: true, random: true},
		{name: "write-random", size: 8 << 10, depth: 32, requests: 4096, random: true},
		{name: "write-random-flush", size: 8 << 10, depth: 32, requests: 2048, random: true, flushEvery: 256},
		{name: "write-flush", size: 8 << 10, depth: 1, requests: 128, flushEvery: 1},
		{name: "write-flush", size: 64 << 10, depth: 32, requests: 2048, flushEvery: 512},
		{name: "write-flush", size: 256 << 10, depth: 1, requests: 512, flushEvery: 128},
		{name: "write-flush", size: 256 << 10, depth: 32, requests: 512, flushEvery: 128},
		{name: "write-flush", size: 1 << 20, depth: 1, requests: 128, flushEvery: 32},
		{name: "write-flush", size: 1 << 20, depth: 8, requests: 128, flushEvery: 32},
		{name: "write-flush-cached", size: 1 << 20, depth: 8, requests: 128, flushEvery: 32, cached: true},
		{name: "write-flush-sparse", size: 1 << 20, depth: 8, requests: 128, flushEvery: 32, sparse: true},
		{name: "write-flush-mixed", size: 1 << 20, depth: 8, requests: 128, flushEvery: 32, smallEvery: 4},
		{name: "write", size: 1 << 20, depth: 8, requests: 128},
	} {
		b.Run(fmt.Sprintf("%s/%dKiB/depth%d", l.name, l.size>>10, l.depth), func(b *testing.B) {
			figures := map[string][]float64{}
			note := func(unit string, v float64) { figures[unit] = append(figures[unit], v) }
			for b.Loop() {
				l.prepare(b, d, direct)
				wall, cpu := l.run(b, plainDisk{d.file})
				note("buffered-IOPS", float64(l.requests)/wall)
				for name, f := range map[string]diskio.File{"direct": plainDisk{direct}, "disk": d} {
					l.prepare(b, d, direct)
					queued := queueSeconds(b, device)
					w, c := l.run(b, f)
					note(name+"-depth", (queueSeconds(b, device)-queued)/w)
					note(name+"-speed", wall/w)
					note(name+"-cpu", c/cpu)
				}
			}
			b.ReportMetric(0, "ns/op")
			for unit, all := range figures {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], unit)
			}
		})
	}
}

func (l ioLoad) prepare(b *testing.B, d *Disk, direct *os.File) {
	d.direct.paused.Store(false)
	buf := bytes.Repeat([]byte{1}, 4<<20)
	hole, err := d.file.Seek(0, unix.SEEK_HOLE)
	err = errors.Join(err, d.Sync(), unix.Fadvise(int(d.file.Fd()), 0, 0, unix.FADV_DONTNEED))
	for at := int64(0); at < benchDiskBytes && err == nil; at += int64(len(buf)) {
		if l.sparse {
			err = d.Zero(at, int64(len(buf)), true)
		} else if hole < benchDiskBytes {
			_, err = direct.WriteAt(buf, at)
		}
	}
	for at := int64(0); at < benchDiskBytes && err == nil && l.cached; at += int64(len(buf)) {
		_, err = d.ReadAt(buf, at)
	}
	if err = errors.Join(err, d.Sync()); err != nil {
		b.Fatal(err)
	}
}

// run returns seconds.
func (l ioLoad) run(b *testing.B, f diskio.File) (wall, cpu float64) {
	m, slots := platformtest.New(b, 1<<20), make(chan struct{}, l.depth)
	m.DropWrites = true
	failed := func(e diskio.Error) bool { b.Error(e); return false }
	q := diskio.NewQueue(m, diskio.Config{File: f, Queues: 4, Failed: failed}, diskio.Device{Refill: func() {}, Finish: func(done []*diskio.Request) {
		for range done {
			<-slots
		}
	}})
	m.Do(q.Resume)
	defer q.Drain()
	began, used := time.Now(), cpuSeconds()
	for i := range l.requests {
		at, size := int64(i*l.size), l.size
		if l.random {
			at = at * 7919 % benchDiskBytes
		}
		if l.smallEvery > 0 && i%l.smallEvery == 0 {
			size = page
		}
		slots <- struct{}{}
		m.Do(func() {
			r := q.Request()
			if l.read {
				r.Read(at, size)
			} else {
				r.Write(at, size)
			}
			q.Submit(r)
			q.Wake()
		})
		flush := l.flushEvery > 0 && (i+1)%l.flushEvery == 0
		if flush || i+1 == l.requests { // wait for all
			for range l.depth {
				slots <- struct{}{}
			}
			for range l.depth {
				<-slots
			}
		}
		if flush {
			if err := f.Sync(); err != nil {
				b.Fatal(err)
			}
		}
	}
	return time.Since(began).Seconds(), cpuSeconds() - used
}

// queueSeconds is the total time that requests have spent in a device.
func queueSeconds(b *testing.B, device string) float64 {
	stat, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(device), "stat"))
	if err != nil {
		b.Fatal(err)
	}
	total, _ := time.ParseDuration(strings.Fields(string(stat))[10] + "ms")
	return total.Seconds()
}

func cpuSeconds() float64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t)
	return time.Duration(t.Nano()).Seconds()
}

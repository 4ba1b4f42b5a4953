package diskio

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

type cachedFile struct{ *os.File }

func (cachedFile) Size() int64                               { return 16 << 20 }
func (f cachedFile) ReadAt(p []byte, off int64) (int, error) { return blockfile.ReadAt(f.File, p, off) }
func (f cachedFile) WriteAt(p []byte, off int64) (int, error) {
	return blockfile.WriteAt(f.File, p, off)
}

// BenchmarkCached measures requests that the page cache serves.
func BenchmarkCached(b *testing.B) {
	file, err := os.Create(filepath.Join(b.TempDir(), "disk"))
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	f := cachedFile{file}
	if _, err := blockfile.WriteZeros(f, 0, f.Size()); err != nil {
		b.Fatal(err)
	}
	for name, op := range map[string]func(*Request, int64, int){"read": (*Request).Read, "write": (*Request).Write} {
		for _, load := range [][2]int{{8 << 10, 1}, {8 << 10, 32}, {64 << 10, 32}, {1 << 20, 8}} {
			size, depth := load[0], load[1]
			b.Run(fmt.Sprintf("%s/%dKiB/depth%d", name, size>>10, depth), func(b *testing.B) {
				var open sync.WaitGroup
				var began, ended unix.Timespec
				m, requests, batches := platformtest.New(b, 1<<20), int64(0), 0
				m.DropWrites = true
				q := NewQueue(m, Config{File: f, Queues: 4}, Device{Refill: func() {}, Finish: func(done []*Request) { batches++; open.Add(-len(done)) }})
				m.Do(q.Resume)
				defer q.Drain()
				_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &began)
				for b.Loop() {
					open.Add(depth)
					m.Do(func() {
						for i := range depth {
							if i > 0 && i*size%MaxTakeBytes == 0 { // as devices do
								q.Wake()
							}
							r := q.Request()
							op(r, requests*int64(size)%f.Size(), size)
							q.Submit(r)
							requests++
						}
						q.Wake()
					})
					open.Wait()
				}
				_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ended)
				b.ReportMetric(float64(ended.Nano()-began.Nano())/float64(requests), "cpu-ns/request")
				b.ReportMetric(float64(requests)/float64(batches), "requests/batch")
			})
		}
	}
}

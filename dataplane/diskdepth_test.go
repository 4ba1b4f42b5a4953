package dataplane

import (
	"bytes"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/platform/platformtest"
)

// awaitCallers waits until n goroutines are in a method.
func awaitCallers(t *testing.T, method string, n int) {
	t.Helper()
	stacks := make([]byte, 16<<20)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		got := bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte(method+"("))
		if got == n {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out with %d of %d goroutines in %s", got, n, method)
		}
	}
}

// No layer between the queue and the system call serializes requests, on any disk of the largest guest.
func TestQueueDepthReachesEveryDisk(t *testing.T) {
	dir := t.TempDir()
	c := store.Config{Guest: "g", Journal: filepath.Join(dir, "journal"), JournalBytes: 16 << 20}
	for i := range raftstate.MaxDisks {
		c.Disks = append(c.Disks, store.DiskConfig{Path: filepath.Join(dir, fmt.Sprint(i)), Size: 1 << 20})
	}
	s, err := store.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	p, m := &process{}, platformtest.New(t, 1<<20)
	for i, d := range s.Disks() {
		q := diskio.NewQueue(m, diskio.Config{File: p.roles.Overlay.Disk(i, p.wrapDisk(i, d))}, diskio.Device{Finish: func([]*diskio.Request) {}, Refill: func() {}})
		if err := d.Inject(ipc.DiskFault{Kind: ipc.DiskHangs, Seconds: 120}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = d.Inject(ipc.DiskFault{Kind: ipc.DiskFull, Seconds: 1}) // ends the hang
			q.Drain()
		}()
		m.Do(func() {
			for n := range int64(32) {
				r := q.Request()
				if i%2 == 0 {
					r.Read(n*4096, 4096)
				} else {
					r.Write(n*4096, 4096)
				}
				q.Submit(r)
			}
			q.Resume()
		})
	}
	awaitCallers(t, "store.(*Disk).injected", 32*raftstate.MaxDisks)
}

// A replica refuses reads beyond its limit, so they must queue here.
func TestHealingIsLimited(t *testing.T) {
	var fetching atomic.Int32
	var reads sync.WaitGroup
	answer := make(chan struct{})
	defer reads.Wait()
	defer close(answer)
	for range 100 {
		d := &guestDisk{
			storage: &badDisk{data: make([]byte, 512)}, log: zap.NewNop(), logEvent: func(audit.Kind, map[string]any) {},
			fetch: func(int, []byte, int64) error { fetching.Add(1); <-answer; return nil },
		}
		reads.Go(func() {
			if _, err := d.ReadAt(make([]byte, 512), 0); err != nil {
				t.Error(err)
			}
		})
	}
	if awaitCallers(t, "(*guestDisk).repairRead", 100); fetching.Load() >= 64 {
		t.Errorf("%d reads from the replica at a time", fetching.Load())
	}
}

package cached

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestValue(t *testing.T) {
	var now, asked atomic.Int64
	var hang sync.RWMutex
	v := New(func() int64 {
		asked.Add(1)
		n := now.Load()
		hang.RLock()
		defer hang.RUnlock()
		return n
	})
	fresh := func(want int64) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; { // a machine that is out of breath answers late, too
			if got, ok := v.Get(); ok && got == want {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("never %d", want)
			}
		}
	}
	for i := range int64(20) {
		now.Store(i)
		fresh(i)
	}

	hang.Lock()
	now.Store(100)
	before := asked.Load() + 1
	for end := time.Now().Add(time.Minute); asked.Load() < before; v.Get() {
		if time.Now().After(end) {
			t.Fatal("no query is made")
		}
	}
	begun := time.Now()
	var all sync.WaitGroup
	for range 1000 {
		all.Go(func() {
			if got, ok := v.Get(); !ok || got != 19 {
				t.Errorf("%d, %v while nothing answers", got, ok)
			}
		})
	}
	all.Wait()
	if n := asked.Load() - before; n != 0 {
		t.Errorf("%d more questions are open", n)
	}
	t.Logf("1000 answers took %v", time.Since(begun))
	hang.Unlock()
	fresh(100)
}

func TestNothingIsKnownYet(t *testing.T) {
	release := make(chan struct{})
	v := New(func() string { <-release; return "there" })
	if got, ok := v.Get(); ok {
		t.Errorf("%q out of nothing", got)
	}
	close(release)
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if got, ok := v.Get(); ok && got == "there" {
			return
		}
		if time.Now().After(end) {
			t.Fatal("never there")
		}
	}
}

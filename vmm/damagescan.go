package vmm

import (
	"bytes"
	"os"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	// damagePollInterval is how often the host's count of damaged memory is read.
	damagePollInterval = time.Second
	// damageScanPages is how much memory is scanned between two checks for the machine's end.
	damageScanPages = 64 << 20 / memory.PageSize
)

// damageScanner finds the errors in huge pages, of which the sentry is not told. The kernel first splits such a page,
// which unmaps it, and then signals only processes that have it mapped (hwpoison_user_mappings in mm/memory-failure.c).
// So all guest memory is probed whenever the host has found an error anywhere.
type damageScanner struct {
	stop chan struct{} // nil if it does not run
	done sync.WaitGroup
}

// start does nothing if the kernel does not handle memory errors. It must be called before the process confines itself.
func (s *damageScanner) start(m *Machine) {
	meminfo, err := os.Open("/proc/meminfo")
	if err != nil {
		return
	}
	buf := make([]byte, 8<<10)
	corrupted := func() string {
		n, _ := meminfo.ReadAt(buf, 0)
		_, rest, _ := bytes.Cut(buf[:n], []byte("HardwareCorrupted:"))
		amount, _, _ := bytes.Cut(rest, []byte("\n"))
		return string(amount)
	}
	known := corrupted()
	if known == "" {
		meminfo.Close()
		return
	}
	s.stop = make(chan struct{})
	s.done.Go(func() {
		defer meminfo.Close()
		for due := false; s.sleep(damagePollInterval); {
			if due { // one interval later, because some kernels count a page before they have handled it
				s.scan(m)
			}
			now := corrupted()
			due, known = now != known, now
		}
	})
}

// sleep returns false if the scanner is closed.
func (s *damageScanner) sleep(d time.Duration) bool {
	select {
	case <-s.stop:
		return false
	case <-time.After(d):
		return true
	}
}

func (s *damageScanner) scan(m *Machine) {
	for from := 0; from < m.ram.Pages() && s.sleep(0); {
		start, end, err := m.ram.Resident(from, damageScanPages)
		if err != nil {
			return // the damage is found when the page is used
		}
		for page := start; page < end; page++ {
			if !m.ram.Image().Readable(page) {
				m.FoundDamaged(page)
			}
		}
		from = end
	}
}

func (s *damageScanner) close() {
	if s.stop != nil {
		close(s.stop)
		s.done.Wait()
	}
}

package perf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Sampler takes samples of all processors, until Stop.
type Sampler struct {
	every time.Duration
	rings []*ring
	end   chan struct{}
	over  chan struct{}
	taken Samples
}

// Samples are what a Sampler has taken.
type Samples struct {
	every time.Duration // of a busy processor's time, from one to the next
	all   []sample
	names map[uint32]string // of programs that were started meanwhile
	lost  uint64            // for which there was no room
}

// drainEvery is how often samples are fetched. A ring has room for those of a much longer time.
const drainEvery = 50 * time.Millisecond

// Start begins. It needs root's rights over the whole machine: a namespace's root has not got them.
func Start(every time.Duration) (_ *Sampler, err error) {
	s := &Sampler{every: every, end: make(chan struct{}), over: make(chan struct{})}
	s.taken = Samples{every: every, names: make(map[uint32]string)}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	attr := unix.PerfEventAttr{
		Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_CPU_CLOCK, // emulated processors have no other
		Sample: uint64(every.Nanoseconds()), Sample_type: unix.PERF_SAMPLE_TID | unix.PERF_SAMPLE_CALLCHAIN,
		Bits: unix.PerfBitDisabled | unix.PerfBitExcludeIdle | unix.PerfBitComm,
	}
	for cpu := 0; ; cpu++ {
		fd, err := unix.PerfEventOpen(&attr, -1, cpu, -1, unix.PERF_FLAG_FD_CLOEXEC)
		switch {
		case errors.Is(err, unix.ENODEV):
			continue // it is off
		case errors.Is(err, unix.EINVAL) && len(s.rings) > 0:
			go s.run()
			return s, nil // that was the last one
		case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
			return nil, fmt.Errorf("sample all CPUs: %w (run it as root, outside of containers)", err)
		case err != nil:
			return nil, fmt.Errorf("sample CPU %d: %w", cpu, err)
		}
		r, err := newRing(fd)
		if err != nil {
			unix.Close(fd)
			return nil, err
		}
		s.rings = append(s.rings, r)
		if err := unix.IoctlSetInt(fd, unix.PERF_EVENT_IOC_ENABLE, 0); err != nil {
			return nil, fmt.Errorf("start sampling: %w", err)
		}
	}
}

func (s *Sampler) run() {
	defer close(s.over)
	t := time.NewTicker(drainEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			s.drain()
		case <-s.end:
			for _, r := range s.rings {
				_ = unix.IoctlSetInt(r.fd, unix.PERF_EVENT_IOC_DISABLE, 0) // it is closed next
			}
			s.drain()
			return
		}
	}
}

func (s *Sampler) drain() {
	for _, r := range s.rings {
		r.drain(s.taken.take)
	}
}

// Stop ends it.
func (s *Sampler) Stop() *Samples {
	close(s.end)
	<-s.over
	s.close()
	return &s.taken
}

func (s *Sampler) close() {
	for _, r := range s.rings {
		r.close()
	}
}

// take adds a record.
func (s *Samples) take(record []byte) {
	switch binary.NativeEndian.Uint32(record) {
	case unix.PERF_RECORD_SAMPLE:
		if one, ok := parseSample(record); ok {
			s.all = append(s.all, one)
		}
	case unix.PERF_RECORD_COMM:
		if pid, name, ok := parseName(record); ok {
			s.names[pid] = name
		}
	case unix.PERF_RECORD_LOST:
		if len(record) >= headerBytes+16 {
			s.lost += binary.NativeEndian.Uint64(record[headerBytes+8:])
		}
	}
}

package perf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Sampler samples all CPUs until Stop is called.
type Sampler struct {
	interval time.Duration
	rings    []*ring
	stop     chan struct{}
	done     chan struct{}
	taken    Samples
}

// Samples holds the output of a Sampler.
type Samples struct {
	interval time.Duration // busy CPU time between two samples
	all      []sample
	names    map[uint32]string // by PID, of the processes started during sampling
	lost     uint64            // samples dropped because a ring was full
}

// drainInterval is how often the rings are read. A ring holds the samples of a much longer time.
const drainInterval = 50 * time.Millisecond

// Start starts sampling. It needs root in the initial user namespace.
func Start(interval time.Duration) (_ *Sampler, err error) {
	s := &Sampler{interval: interval, stop: make(chan struct{}), done: make(chan struct{})}
	s.taken = Samples{interval: interval, names: make(map[uint32]string)}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	attr := unix.PerfEventAttr{
		Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_CPU_CLOCK, // emulated CPUs have no hardware counters
		Sample: uint64(interval.Nanoseconds()), Sample_type: unix.PERF_SAMPLE_TID | unix.PERF_SAMPLE_CALLCHAIN,
		Bits: unix.PerfBitDisabled | unix.PerfBitExcludeIdle | unix.PerfBitComm,
	}
	for cpu := 0; ; cpu++ {
		fd, err := unix.PerfEventOpen(&attr, -1, cpu, -1, unix.PERF_FLAG_FD_CLOEXEC)
		switch {
		case errors.Is(err, unix.ENODEV):
			continue // the CPU is offline
		case errors.Is(err, unix.EINVAL) && len(s.rings) > 0:
			go s.run()
			return s, nil // past the last CPU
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
	defer close(s.done)
	t := time.NewTicker(drainInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			s.drain()
		case <-s.stop:
			for _, r := range s.rings {
				_ = unix.IoctlSetInt(r.fd, unix.PERF_EVENT_IOC_DISABLE, 0) // the descriptor is closed next
			}
			s.drain()
			return
		}
	}
}

func (s *Sampler) drain() {
	for _, r := range s.rings {
		r.drain(s.taken.add)
	}
}

// Stop stops sampling and returns the samples.
func (s *Sampler) Stop() *Samples {
	close(s.stop)
	<-s.done
	s.close()
	return &s.taken
}

func (s *Sampler) close() {
	for _, r := range s.rings {
		r.close()
	}
}

// add parses and stores a record.
func (s *Samples) add(record []byte) {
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

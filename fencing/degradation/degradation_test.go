package degradation

import (
	"testing"
	"time"
)

const (
	ms     = time.Millisecond
	period = 28 * ms
)

// server runs storage operations, one at a time, and samples them.
type server struct {
	Host
	storage Storage
	file    File
	now     time.Duration
	replica Report
	worst   Action
	alarm   bool
}

func (s *server) do(kind Access, bytes int64, takes time.Duration) {
	o := s.storage.Begin(s.now, &s.file, kind, bytes, 0)
	for at := s.now.Truncate(period) + period; at <= s.now+takes; at += period {
		s.Add(Sample{Now: at, Period: period, Storage: s.storage.Sample(at, period, s.Tolerance())})
		action, _ := Decide(s.Host, s.replica, 0)
		s.worst, s.alarm = max(s.worst, action), s.alarm || s.Disk.Degraded()
	}
	s.now += takes
	s.storage.End(s.now, o)
}

func commits(writes int, bytes int64, flush time.Duration) func(*server) {
	return func(s *server) {
		for range writes {
			s.do(Write, bytes, ms/100)
		}
		s.do(Flush, 0, flush)
	}
}

func TestStorage(t *testing.T) {
	fast := Report{DiskTest: 2 * ms}
	for _, c := range []struct {
		name    string
		load    func(*server)
		replica Report
		alarm   bool
		want    Action
	}{
		{"as before", commits(1, 4096, ms/2), fast, false, Stay},
		{"reads leave the cache", func(s *server) { s.do(Read, 8192, 12*ms) }, fast, false, Stay},
		{"a flush of 4 GiB", commits(4096, 1<<20, 40*time.Second), fast, false, Stay},
		{"a flush of scattered writes", commits(5000, 4096, 20*time.Second), fast, false, Stay},
		{"throttled bulk writes", func(s *server) { s.do(Write, 1<<20, 200*ms) }, fast, false, Stay},
		{"a large discard", func(s *server) { s.do(Write, 20<<40, 30*time.Second) }, fast, false, Stay},
		{"slow flushes", commits(1, 4096, 50*ms), fast, true, LeaveSlowDisk},
		{"slow reads", func(s *server) { s.do(Read, 8192, 800*ms) }, fast, true, LeaveSlowDisk},
		{"an equally slow replica", commits(1, 4096, 50*ms), Report{DiskTest: 50 * ms}, true, Stay},
		{"a replica that was just evacuated", commits(1, 4096, 50*ms), Report{DiskTest: ms, Avoid: true}, true, Stay},
		{"a stuttering replica", commits(1, 4096, 50*ms), Report{DiskTest: ms, CPU: 60}, true, Stay},
		{"a hang", commits(1, 4096, 9*time.Second), fast, true, Surrender},
		{"a hang after a bulk write", commits(4096, 1<<20, 70*time.Second), fast, true, Surrender},
		{"a hang and an untested replica", commits(1, 4096, time.Minute), Report{}, true, Stay},
	} {
		s := &server{Host: Host{Silence: 100 * ms}, replica: c.replica}
		for range 100 {
			commits(1, 4096, ms/2)(s)
		}
		for s.now < 30*time.Second {
			c.load(s)
		}
		if s.alarm != c.alarm || s.worst != c.want {
			t.Errorf("%s: alarm %t and action %d, want %t and %d", c.name, s.alarm, s.worst, c.alarm, c.want)
		}
	}
}

func TestCachedReadsDoNotHideAHungFlush(t *testing.T) {
	s := &server{Host: Host{Silence: 100 * ms}, replica: Report{DiskTest: ms}}
	s.storage.Begin(0, &s.file, Flush, 0, 0)
	for s.now < HangLimit+time.Second {
		s.do(Read, 4096, ms)
	}
	if s.worst != Surrender {
		t.Errorf("action %d", s.worst)
	}
}

func TestCPU(t *testing.T) {
	for _, c := range []struct {
		name       string
		delay, cpu time.Duration
		every      int // samples
		want       Action
	}{
		{"busy with the guest", 20 * ms, 2 * period, 1, Stay},
		{"starved", 20 * ms, ms, 1, LeaveSlowCPU},
		{"stalled in firmware", 60 * ms, 4 * period, 1, LeaveSlowCPU},
		{"an occasional stall", 60 * ms, 0, 10, Stay},
		{"one long stall", time.Minute, 0, 1000, Stay},
	} {
		h, worst := Host{Silence: 100 * ms}, Stay
		for i := range 1000 {
			s := Sample{Now: h.sampled + period, Period: period, CPUTime: c.cpu}
			if i%c.every == 0 {
				s.Now, s.Delay = s.Now+c.delay, c.delay
			}
			h.Add(s)
			action, _ := Decide(h, Report{}, 0)
			worst = max(worst, action)
		}
		if worst != c.want {
			t.Errorf("%s: action %d, want %d", c.name, worst, c.want)
		}
	}
}

func TestLink(t *testing.T) {
	for _, c := range []struct {
		name          string
		bytes         uint64
		inUse         bool
		replica       Report
		delayed, slow bool
	}{
		{"slow", 1 << 10, true, Report{}, true, true},
		{"filled by the guest", 1 << 24, true, Report{}, false, false},
		{"an idle guest", 1 << 10, false, Report{}, false, false},
		{"a stuttering replica", 1 << 10, true, Report{CPU: 80}, true, false},
		{"a replica that waits for its disk", 1 << 10, true, Report{Busy: 80}, true, false},
	} {
		var l Link
		h := Host{Silence: 100 * ms}
		for now := time.Second; now < time.Minute; now += 200 * ms {
			rtt, bytes := ms/5, uint64(1<<20)
			if now > 10*time.Second {
				rtt, bytes = 20*ms, c.bytes
			}
			l.Sent(now, bytes)
			l.Echoed(now+rtt, h)
			l.Sample(now+rtt, 200*ms, c.inUse, h, c.replica)
		}
		if l.Delayed.Degraded() != c.delayed || l.Degraded(time.Minute, h, c.replica) != c.slow {
			t.Errorf("%s: delayed %d %%, slow %d %%", c.name, l.Delayed.Percent(), l.Slow.Percent())
		}
	}
}

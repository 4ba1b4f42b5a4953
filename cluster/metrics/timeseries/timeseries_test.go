package timeseries

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const begin = 1_800_000_000 // a whole step of each ring

var db = Guest{"db", 7}

func at(seconds float64) Time { return Time{Wall: begin + seconds, Steady: seconds} }

// steady is the reading of a primary that has done the same for some seconds.
func steady(host, source string, seconds float64) Reading {
	r := Reading{Key: Key{Primary, host, db}, Source: source}
	r.Amounts[Epochs], r.Amounts[Pause] = Rate(40*seconds, seconds), Rate(10*seconds, 40*seconds)
	r.Amounts[CPU], r.Amounts[Memory] = Rate(seconds, 4*seconds), Gauge(3e9)
	return r
}

var steadily = map[Metric]float64{Epochs: 40, Pause: 0.25, CPU: 0.25, CPUPeak: 0.25, Memory: 3e9, Latency: unknown, ReplicaCores: unknown}

func near(got, want float64) bool { return math.Abs(got-want) <= math.Abs(want)/500 }

func addReading(s *Store, r Reading, now Time) { s.Add(r.Host, []Reading{r}, now) }

func last(s *Store, l Metric, seconds, now int64) []float64 {
	return s.Series(Query{Guest: db, Seconds: seconds, Now: begin + now}).Values[l.String()]
}

// shape has a dot for each value that is not known, x for each that is as wanted, and ! for any other.
func shape(values []float64, want float64) (s string) {
	for _, v := range values {
		switch {
		case v == unknown:
			s += "."
		case near(v, want):
			s += "x"
		default:
			s += "!"
		}
	}
	return s
}

func anybody(Guest) bool { return true }

// However often a process reports, its lines are the same.
func TestAnyPaceGivesTheSameLines(t *testing.T) {
	for _, pace := range []float64{0.7, 2, 7.3, 10, 13, 45} {
		s := NewStore()
		for now := 0.0; now < 1200; now += pace {
			addReading(s, steady("a", "p", now), at(now))
		}
		got := s.Series(Query{Guest: db, Seconds: 600, Now: begin + 1100})
		if got.From != begin+500 || got.StepSeconds != 10 {
			t.Errorf("every %v s: from %d, a value for %d s", pace, got.From-begin, got.StepSeconds)
		}
		for l, want := range steadily {
			if values := got.Values[l.String()]; len(values) != 60 || slices.ContainsFunc(values, func(v float64) bool { return !near(v, want) }) {
				t.Errorf("every %v s: %s is %v, want %v", pace, l, values, want)
			}
		}
	}
}

// A counter reset is not a spike, and a period without reports is a gap.
func TestUnknownPeriods(t *testing.T) {
	s := NewStore()
	if got := shape(last(s, Epochs, 30, 0), 40); got != "..." {
		t.Errorf("a guest that never ran: %s", got)
	}
	for now := 0.0; now <= 300; now += 10 {
		switch {
		case now <= 30:
			addReading(s, steady("a", "p", now), at(now))
		case now <= 60: // the other host has taken over, and its process has counted before
			addReading(s, steady("b", "q", now+1e6), at(now))
		case now <= 90: // another process there
			addReading(s, steady("b", "r", now+2e6), at(now))
		case now <= 120: // the same one counts anew
			addReading(s, steady("b", "r", now-90), at(now))
		case now >= 200 && now <= 220: // after a silence
			addReading(s, steady("b", "r", now-90), at(now))
		case now == 230: // the guest briefly does not run
			s.Add("b", nil, at(now))
		case now > 230 && now <= 260:
			addReading(s, steady("b", "r", now-90), at(now))
		}
	}
	for _, l := range []Metric{Epochs, Pause, CPUPeak, Memory} {
		if got, want := shape(last(s, l, 300, 300), steadily[l]), "xxx.xx.xx.xx........xx..xx...."; got != want {
			t.Errorf("%s: %s, want %s", l, got, want)
		}
		if got := shape(last(s, l, MonthSeconds, 300), steadily[l]); got != strings.Repeat(".", 719)+"x" {
			t.Errorf("%s in a month: %s", l, got)
		}
	}
	if got := s.Series(Query{Guest: Guest{"db", 8}, Seconds: 300, Now: begin + 300}); slices.Max(got.Values[Epochs.String()]) != unknown {
		t.Error("a later guest of the same name has the history")
	}
}

// Each ring has the total of what was counted, whatever the pace, and the highest peak.
func TestNothingIsLostOrCountedTwice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s, r := NewStore(), Reading{Key: Key{Primary, "a", db}}
	var now, bytes, busy, peak float64
	for {
		r.Amounts[DiskWritten], r.Amounts[CPU] = Rate(bytes, now), Rate(busy, now)
		if addReading(s, r, at(now)); now == hourSeconds {
			break
		}
		took, share := min(1+30*random.Float64(), hourSeconds-now), 0.9*random.Float64()
		now, bytes, busy, peak = now+took, bytes+math.Exp2(30*random.Float64()), busy+share*took, max(peak, share)
	}
	for _, seconds := range []int64{hourSeconds, daySeconds, MonthSeconds} {
		got, sum := s.Series(Query{Guest: db, Seconds: seconds, Now: begin + hourSeconds}), 0.0
		for _, v := range got.Values[DiskWritten.String()] {
			sum += max(v, 0) * float64(got.StepSeconds)
		}
		if most := slices.Max(got.Values[CPUPeak.String()]); !near(sum, bytes) || !near(most, peak) {
			t.Errorf("in %d s: %v bytes of %v, a peak of %v for %v", seconds, sum, bytes, most, peak)
		}
		g := s.Over([]string{"a"}, anybody, seconds, at(now)).Guests[0]
		if !near(g.Values[DiskWritten.String()]*g.Seconds, bytes) || !near(g.Values[CPUPeak.String()], peak) {
			t.Errorf("over %d s: %+v", seconds, g)
		}
	}
	r.Amounts[CPU] = Rate(busy+1.01, now+1)
	if addReading(s, r, at(now+1)); s.Now([]string{"a"}, anybody, at(now+1)).Guests[0].Values[CPU.String()] != 1 {
		t.Error("a tick too many is more than all")
	}
}

// month returns a store that has received readings of a guest for longer than it retains them, and the time then. At
// first the guest was idle.
func month() (*Store, float64) {
	s := NewStore()
	const idle, end = 2 * daySeconds, 2*daySeconds + MonthSeconds
	for now := 0.0; now <= end; now += 60 {
		r := steady("a", "p", now)
		r.Amounts[Epochs] = Rate(40*max(now-idle, 0), now)
		addReading(s, r, at(now))
	}
	return s, end
}

func TestHowFarBack(t *testing.T) {
	s, now := month()
	for seconds, step := range map[int64]int64{60: 10, hourSeconds: 10, hourSeconds + 60: 120, daySeconds: 120, 7 * daySeconds: 3600, MonthSeconds: 3600, 9 * MonthSeconds: 3600} {
		got := s.Series(Query{Guest: db, Seconds: seconds, Now: begin + int64(now)})
		n := int((min(seconds, MonthSeconds) + step - 1) / step)
		if is := shape(got.Values[Epochs.String()], 40); got.StepSeconds != step || is != strings.Repeat("x", n) {
			t.Errorf("%d s in steps of %d: %s", seconds, got.StepSeconds, is)
		}
	}
}

// A clock that was wrong for some minutes makes no spike, stops nothing, and costs at most two pages of the month.
func TestAClockThatIsSet(t *testing.T) {
	whole, from := month()
	files := whole.Changed()
	for _, wrong := range []float64{-begin - from - 400, -400 * daySeconds, -3600, -30, 30, 3600, 400 * daySeconds} {
		s := restored(t, files)
		for now := from; now <= from+900; now += 5 {
			clock := at(now)
			if now > from+300 && now < from+600 {
				clock.Wall += wrong
			}
			addReading(s, steady("a", "p", now), clock)
		}
		if got := shape(last(s, Epochs, 200, int64(from)+900), 40); got != strings.Repeat("x", 20) {
			t.Errorf("off by %v s for a while: %s", wrong, got)
		}
		if got := shape(last(s, Epochs, MonthSeconds, int64(from)+900), 40); strings.Contains(got, "!") || strings.Count(got, ".") > 2*pagePoints {
			t.Errorf("off by %v s for a while, the month: %s", wrong, got)
		}
	}
}

func restored(t *testing.T, files map[string][]byte) *Store {
	t.Helper()
	s := NewStore()
	for name, file := range files {
		if err := s.Restore(name, file); err != nil || !slices.Contains(s.Files(), name) {
			t.Fatal(name, err)
		}
	}
	return s
}

// The next daemon has the same lines, and goes on within the hour that has begun.
func TestFiles(t *testing.T) {
	s := NewStore()
	for now := 0.0; now <= 1800; now += 10 {
		addReading(s, steady("a", "p", now), at(now))
	}
	files := s.Changed()
	if again := s.Changed(); len(again) != 0 {
		t.Errorf("%d files have changed by themselves", len(again))
	}
	next := restored(t, files)
	for _, seconds := range []int64{hourSeconds, daySeconds, MonthSeconds} {
		if q := (Query{Guest: db, Seconds: seconds, Now: begin + 1800}); !reflect.DeepEqual(next.Series(q), s.Series(q)) {
			t.Errorf("%d s differ", seconds)
		}
	}
	for now := 3000.0; now <= 3600; now += 10 {
		r := steady("a", "p", now)
		r.Amounts[Epochs] = Rate(80*now, now)
		addReading(next, r, at(now))
	}
	if got := last(next, Epochs, MonthSeconds, 3600)[719]; !near(got, 50) {
		t.Errorf("30 minutes with 40 and 10 with 80 are %v", got)
	}

	name := s.rings[0].file(s.rings[0].slot(begin / 10 / pagePoints))
	file := files[name]
	if s.Restore("month.99", file) == nil {
		t.Error("a file of another name is taken")
	}
	for i := range file {
		damaged := bytes.Clone(file)
		damaged[i] ^= 0x40
		if s.Restore(name, damaged) == nil || s.Restore(name, file[:i]) == nil {
			t.Fatalf("damage at byte %d is not seen", i)
		}
		// With a sum that fits, it is what another version may have written. Whatever is made of it can be asked.
		damaged = damaged[:len(damaged)-crc32.Size]
		if other := NewStore(); other.Restore(name, byteOrder.AppendUint32(damaged, crc32.ChecksumIEEE(damaged))) == nil {
			other.Over([]string{"a"}, anybody, hourSeconds, at(1800))
		}
	}
}

// many are the readings of a host with primaries and replicas of n guests.
func many(n int, now float64) []Reading {
	var all []Reading
	for i := range n {
		r := steady("host-a", "p", now)
		r.Guest.Name = fmt.Sprintf("guest-%04d", i)
		all = append(all, r, Reading{Key: Key{Replica, "host-a", r.Guest}})
	}
	return append(all, Reading{Key: Key{Host: "host-a"}})
}

// The sizes that the manual states.
func TestSizeIsBounded(t *testing.T) {
	for guests, kept := range map[int]int{300: 300, 2500: 2500, 5000: 2560} {
		s := NewStore()
		s.Add("host-a", many(guests, 0), at(0))
		s.Add("host-a", many(guests, 5), at(5))
		load := s.Over([]string{"host-a"}, anybody, 60, at(5))
		if len(load.Guests) != kept || load.Hosts[0].Seconds == 0 {
			t.Errorf("of %d guests %d are kept, and %v s of their host", guests, len(load.Guests), load.Hosts[0].Seconds)
		}
		for name, file := range s.Changed() {
			if all := len(file) * len(s.Files()); all > 230<<20 || all > guests*80<<10 || len(file) > MaxPageBytes {
				t.Errorf("%d guests: %s has %d bytes, all would have %d", guests, name, len(file), all)
			}
		}
	}
}

// pair reports a host with 8 CPUs and 100 bytes of memory, on which guests use some cores each, four fifths of that for
// themselves.
func pair(s *Store, now, busy, memory float64, cores map[string]float64) {
	h := Reading{Key: Key{Host: "a"}}
	h.Amounts[CPU], h.Amounts[CPUs], h.Amounts[Memory], h.Amounts[MemoryTotal] = Gauge(busy), Gauge(8), Gauge(memory), Gauge(100)
	all := []Reading{h}
	for name, n := range cores {
		r := Reading{Key: Key{Primary, "a", Guest{Name: name}}}
		r.Amounts[GuestCores], r.Amounts[OverheadCores], r.Amounts[Memory] = Rate(0.8*n*now, now), Rate(0.2*n*now, now), Gauge(10*n)
		if name == "twin" {
			r.Kind = Replica
			r.Amounts[ReplicaCores], r.Amounts[ReplicaMemory] = Rate(n*now, now), Gauge(60)
		}
		all = append(all, r)
	}
	s.Add("a", all, at(now))
}

// A guest that was there for a short time has its own means, and counts for the host by that time.
func TestWhoMakesAHostBusy(t *testing.T) {
	s := NewStore()
	for now := 0.0; now <= 1000; now += 10 {
		cores := map[string]float64{"ehr": 2, "twin": 0.5, "deleted": 1}
		if now >= 900 {
			cores["batch"] = 4
		}
		pair(s, now, 0.5, 50, cores)
	}
	exists := func(g Guest) bool { return g.Name != "deleted" }
	describe := func(l Load) (text string) {
		for _, g := range l.Guests {
			text += fmt.Sprintf("%s%v%v %.1f %.1f, ", g.Name, g.Hosts, g.Replicas, g.Cores, g.Values[GuestCores.String()])
		}
		return text
	}
	if got := describe(s.Now([]string{"a", "b"}, exists, at(1000))); got != "batch[a][] 4.0 3.2, ehr[a][] 2.0 1.6, twin[][a] 0.5 0.0, " {
		t.Errorf("now: %s", got)
	}
	if got := describe(s.Over([]string{"a"}, exists, hourSeconds, at(1000))); got != "ehr[a][] 2.0 1.6, twin[][a] 0.5 0.0, batch[a][] 0.4 3.2, " {
		t.Errorf("in an hour: %s", got)
	}
	for _, l := range []Load{s.Over([]string{"b"}, exists, hourSeconds, at(1000)), s.Now([]string{"a"}, exists, at(1100))} {
		if len(l.Guests) > 0 || len(l.Hosts) != 1 || len(l.Hosts[0].Values) > 0 {
			t.Errorf("of another host, or a silent one: %+v", l)
		}
	}
}

func TestAHostIsNearlyFull(t *testing.T) {
	s, now, is := NewStore(), 0.0, Busy{}
	for _, c := range []struct {
		what                  string
		minutes, busy, memory float64
		cpuText, memoryText   string
	}{
		{"too little is known", 5, 1, 99, "", ""},
		{"calm", 20, 0.2, 50, "", ""},
		{"a short rush", 5, 1, 99, "", ""},
		{"calm again", 15, 0.2, 50, "", ""},
		{"below the limits", 20, 0.83, 88, "", ""},
		{"processors", 20, 0.95, 88, "95 % busy in the last 15 minutes (ehr 50 %, the host's own processes 34 %, the replica of twin 10 %)", ""},
		{"memory, and a little less busy", 20, 0.83, 95, "83 % busy", "95 % of its memory was in use in the last 15 minutes (the replica of twin 60 %, ehr 40 %)"},
		{"over", 20, 0.7, 80, "", ""},
	} {
		for end := now + 60*c.minutes; now < end; now += 20 {
			pair(s, now, c.busy, c.memory, map[string]float64{"ehr": 4, "twin": 0.8, "idle": 0.08})
			is = is.Next(s.Over([]string{"a"}, anybody, BusySeconds, at(now)))
		}
		for _, o := range [][2]string{{is.CPU, c.cpuText}, {is.Memory, c.memoryText}} {
			if (o[0] == "") != (o[1] == "") || !strings.Contains(o[0], o[1]) {
				t.Errorf("%s: %q, want %q", c.what, o[0], o[1])
			}
		}
	}
}

func TestGapsAreFilled(t *testing.T) {
	line := func(from int64, values ...float64) Series {
		return Series{From: from, StepSeconds: 10, Values: map[string][]float64{Memory.String(): values}}
	}
	own := line(0, 1, unknown, unknown)
	own.Fill(line(10, 9, 9, 9))
	own.Fill(Series{})
	if own.Fill(line(0, 5, 2)); !own.HasGaps() {
		t.Error("the last one is known")
	}
	if own.Fill(line(0, 5, 5, 0, 5)); own.HasGaps() || !reflect.DeepEqual(own, line(0, 1, 2, 0)) {
		t.Errorf("%+v", own)
	}
}

func TestValuesAreKeptClosely(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 10000 {
		v := math.Exp2(random.Float64()*60 - 10)
		if got := rounded(encode(v).value()); math.Abs(got-v) > v/1000 {
			t.Fatalf("%v is kept as %v", v, got)
		}
	}
	for _, v := range []float64{0, -1, math.NaN(), 1e-9} {
		if c := encode(v); c == 0 || c.value() != 0 {
			t.Errorf("%v is kept as %v", v, c)
		}
	}
	if v := encode(math.Inf(1)).value(); math.IsInf(v, 0) || v < 1e15 {
		t.Errorf("no end: %v", v)
	}
}

package bulk

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	"github.com/pollux-ha/pollux/checkpoint"
)

var profiles = flag.String("bulk.profiles", "", "directory for the CPU profile of each load")

// lanes is how many a stream has on a server.
const lanes = 4

// stages attribute CPU time by a function on the stack; the first match counts. A stage is one goroutine, or holds the device lock. Work that it
// divides among several threads, and waits for, takes it that fraction of the time.
var stages = []struct {
	name, function string
	threads        float64
}{
	{"device", "bulk.(*machine).pauses", 16}, // the vCPUs
	{"device", "bulk.(*machine).step", 1},
	{"device", "diskio.(*Queue).complete", 1},
	{"copy", "diskio.(*Queue).copyPiece", 1},
	{"disk", "diskio.(*workers)", 1}, // buffered writes lock the file
	{"fill", "lockstep.(*peer).synchronize", 1},
	{"fill", "lockstep.(*memoryCopy).run", 1},
	{"send", "lockstep.(*peer).send", 1},
	{"send", "bulk.plainSend", 1},
	{"encrypt", "checkpoint.(*LaneWriter).Run", lanes},
	{"decrypt", "checkpoint.(*LaneReader).Run", lanes},
	{"receive", "replica.(*Side).Serve", 1},
	{"receive", "applyParallel", checkpoint.ApplyThreads},
	{"receive", "applyPatches", checkpoint.ApplyThreads},
	{"receive", "checkpoint.checkBases", checkpoint.ApplyThreads},
	{"send", "checkpoint.inParallel", lanes},
	{"receive", "bulk.plainReceive", 1},
	{"store", "store.(*worker).run", 1},
	{"store", "store.applyInParallel", 1},
	{"store", "bulk.plainStore", 1},
	{"digest", "store.(*Store).digests", 1},
}

// cost is in CPU seconds per unit of work, which is a GiB for bulk loads.
type cost struct {
	total  float64 // without the guest's own work
	stages map[string]float64
}

// ceiling is the rate of the slowest stage in MiB/s, with enough cores, and without waits for storage, link or acknowledgements.
func (c cost) ceiling() float64 { return 1024 / c.slowest() }

func (c cost) slowest() float64 { return slices.Max(slices.Collect(maps.Values(c.stages))) }

// guestWork lists the functions that stand in for the guest's own work.
var guestWork = []string{"bulk.(*guest).fill", "bulk.(*guest).data", "bulk.(*guest).copySegment", "bulk.(*guest).scatter"}

func (c *cost) add(s *profile.Sample, seconds float64) {
	calls := func(function string) bool {
		return slices.ContainsFunc(s.Location, func(l *profile.Location) bool {
			return slices.ContainsFunc(l.Line, func(l profile.Line) bool { return strings.Contains(l.Function.Name, function) })
		})
	}
	if slices.ContainsFunc(guestWork, calls) {
		return
	}
	c.total += seconds
	for _, stage := range stages {
		if calls(stage.function) {
			c.stages[stage.name] += seconds / stage.threads
			return
		}
	}
}

// profileStages profiles that many units of work.
func profileStages(b *testing.B, work func(), units float64) (c cost, elapsed time.Duration) {
	var samples bytes.Buffer
	must(0, pprof.StartCPUProfile(&samples))
	start := time.Now()
	work()
	elapsed = time.Since(start)
	pprof.StopCPUProfile()
	if *profiles != "" {
		must(0, os.WriteFile(filepath.Join(*profiles, filepath.Base(b.Name())+".pprof"), samples.Bytes(), 0o600))
	}
	c.stages = map[string]float64{}
	for _, s := range must(profile.Parse(&samples)).Sample {
		c.add(s, time.Duration(s.Value[1]).Seconds()/units)
	}
	return c, elapsed
}

// measure profiles work that moves payload bytes, and reports its cost.
func measure(b *testing.B, w *wire, work func()) cost {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	sent := w.bytes.Load()
	c, elapsed := profileStages(b, work, gib)
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(w.bytes.Load()-sent)/payload, "link/payload")
	b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/payload, "garbage/payload")
	c.report(b, elapsed)
	return c
}

func (c cost) report(b *testing.B, elapsed time.Duration) {
	b.Logf("seconds per GiB of each stage: %s", c)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(c.ceiling(), "ceiling-MiB/s")
	b.ReportMetric(1024*gib/elapsed.Seconds(), "observed-MiB/s")
	b.ReportMetric(c.total, "cpu-s/GiB")
}

func (c cost) String() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(c.stages)) {
		all = append(all, fmt.Sprintf("%s %.2f", name, c.stages[name]))
	}
	return strings.Join(all, ", ")
}

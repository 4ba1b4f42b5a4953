package cosign

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// alone opens a cosigner that does nothing by itself.
func alone(dir string) (*Cosigner, error) {
	log := filepath.Join(dir, "events.jsonl")
	events, err := audit.Open(log, "a")
	if err != nil {
		return nil, err
	}
	n := New(Deps{
		Cluster: "c1", Member: "a", Dir: filepath.Join(dir, "sealed"), KeyDir: dir, Log: zap.NewNop(), Timing: DefaultTiming,
		EventLog: log, Events: events, History: audit.OpenHistory(log), Reports: filepath.Join(dir, "chronicle"), Months: 14,
	})
	return n, n.open(context.Background())
}

func (n *Cosigner) feedAll() error {
	return errors.Join(n.feed(context.Background(), n.feeds[0], false), n.feed(context.Background(), n.feeds[1], false))
}

// Whenever power is lost, a member keeps everything that it has shown to others, and continues with the same logs.
func TestHeadsSurviveEveryCrash(t *testing.T) {
	shim.EveryCrash(t, shim.Record(t, func(dir string, note func(string)) error {
		n, err := alone(dir)
		if err != nil {
			return err
		}
		if err := durable.MkdirAll(n.Reports, 0o700); err != nil {
			return err
		}
		f, err := os.Create(filepath.Join(n.Reports, "2026-01.jsonl"))
		for i := 0; i < 2 && err == nil; i++ {
			_, err = f.WriteString("{}\n") // which its writer does not sync at once
			err = errors.Join(err, n.Events.Append(context.Background(), audit.Event{Kind: audit.Fault}), n.feedAll())
			for _, b := range n.sealedLogs() {
				note(b.state().head.Point.String())
			}
		}
		return errors.Join(err, f.Close())
	}), func(dir string, notes []string) error {
		n, err := alone(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(n.feedAll(), n.Events.Close()); err != nil || len(n.memory.Unwritten) > 0 {
			return fmt.Errorf("it notes %v: %w", n.memory.Unwritten, err)
		}
		for _, text := range notes {
			p, err := seal.ParsePoint(text)
			if b := n.find(p.Log); err != nil || b == nil {
				return fmt.Errorf("%s is gone: %w", text, err)
			} else if has, err := b.hasPrefix(b.state(), p); !has {
				return fmt.Errorf("%s is not continued: %w", text, err)
			}
		}
		return nil
	})
}

// A member's disk is full, and then it hangs. The others go on, nothing that the daemon asks of its cosigner waits, and all is made up for afterwards.
func TestADiskIsFullOrHangs(t *testing.T) {
	t.Parallel()
	disk, dir := shim.Mount(t)
	c := newCluster(t)
	a, b, w := c.add("a").start(), c.add("b").start(), c.add("w")
	w.dir = dir
	w.start()
	c.settle()
	cosigned := func() {
		a.recordOperation(strings.Repeat("x", 5000))
		seq, _ := a.Events.Head()
		c.eventually("b cosigns", func() bool { return a.Status().Logs[0].Cosigned >= int64(seq) })
	}
	disk.Fill(true)
	cosigned()
	c.eventually("w reports what it lacks", func() bool {
		return strings.Contains(w.pass(w.Timing.SilenceTimeout), "{log-unsealed copy of a logs can't be sealed or copied here: ")
	})
	goOn := disk.Hang()
	t.Cleanup(goOn)
	cosigned()
	if len(w.Status().Logs) != 6 || len(w.Cosigned()) == 0 || len(w.heads("a", true).Copies) != 4 || w.faultText() == "[]" {
		t.Errorf("%+v", w.Status())
	}
	goOn()
	disk.Fill(false)
	c.calm()
	w.proven(keysOf(a, b, w))
}

// What a record costs all three members together, with the usual pace. In "alone" each is cosigned before the next one is written, and ns/op is
// the time until then. In "together" 2,500 for each operation are there at once, as in a log that exists.
//
//	go test -run - -bench Sealing -benchtime 40x ./cluster/events/cosign
func BenchmarkSealing(b *testing.B) {
	c := newCluster(b)
	c.pace = DefaultTiming
	a, _, _ := c.add("a").start(), c.add("b").start(), c.add("w").start()
	c.settle()
	sealed := func(records int64) {
		for _, m := range c.running() {
			m.await(m.ctx, func() bool { return m.find(a.key.Log(seal.Events, 1)).state().cosignedHead.Size >= records })
		}
	}
	measure := func(b *testing.B, records int, do func()) {
		cpu, written := effort(b)
		do()
		cpu2, written2 := effort(b)
		b.ReportMetric(float64((cpu2-cpu).Microseconds())/float64(records), "cpu-µs/record")
		b.ReportMetric(float64(written2-written)/float64(records), "disk-bytes/record")
	}
	b.Run("rest", func(b *testing.B) { // a second stands for a record
		measure(b, b.N, func() { time.Sleep(time.Duration(b.N) * time.Second) })
	})
	b.Run("alone", func(b *testing.B) {
		var slowest time.Duration
		measure(b, b.N, func() {
			for range b.N {
				began := time.Now()
				a.recordOperation("jane")
				seq, _ := a.Events.Head()
				sealed(int64(seq))
				slowest = max(slowest, time.Since(began))
			}
		})
		b.ReportMetric(float64(slowest.Milliseconds()), "slowest-ms")
	})
	b.Run("together", func(b *testing.B) {
		const records = 2500
		a.stop()
		line := []byte(`{"seq":1,"time":"2026-01-01T00:00:00Z","host":"a","kind":"fault","detail":{"what":"` + strings.Repeat("x", 110) + `"},"prev":""}`)
		lines := rechain(append(slices.Collect(bytes.Lines(a.read(a.log()))), slices.Repeat([][]byte{line}, b.N*records)...))
		a.must(os.WriteFile(a.log(), bytes.Join(lines, nil), 0o600))
		measure(b, b.N*records, func() {
			<-a.start().opened
			sealed(int64(len(lines)))
		})
	})
}

// effort returns the CPU time of this process, and the bytes that it has written to disks.
func effort(t testing.TB) (cpu time.Duration, written int64) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), u.Oublock * 512
}

package logging

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func thinned(t *testing.T, f func(log *zap.Logger, seen *observer.ObservedLogs)) {
	synctest.Test(t, func(*testing.T) {
		core, seen := observer.New(zapcore.InfoLevel)
		f(Thin(zap.New(core)), seen)
	})
}

// A day of attempts takes some lines, and one that fails for another reason is there at once.
func TestChangesAreLogged(t *testing.T) {
	thinned(t, func(log *zap.Logger, seen *observer.ObservedLogs) {
		left := 0
		for i := range 24 * 3600 {
			err := fmt.Errorf("dial tcp 10.0.0.1:%d: network is unreachable after %dms", 30000+i%5000, i)
			if i == 40000 {
				err = errors.New("dial tcp 10.0.0.1:30000: connection refused")
			}
			log.Info("no stream to the replica", zap.Bool("was_up", false), zap.Error(err))
			if i == 40000 {
				if last := seen.All()[seen.Len()-1]; last.ContextMap()["error"] != err.Error() {
					t.Errorf("the change is not there: %v", last.ContextMap())
				}
			}
			time.Sleep(time.Second)
		}
		for _, l := range seen.All() {
			if n, ok := l.ContextMap()["left_out"]; ok {
				left += int(n.(int64))
			}
		}
		if n := seen.Len(); n < 24+thinBurst || n > 60 || left < 22*3600 {
			t.Errorf("%d lines, %d are reported as omitted", n, left)
		}
	})
}

func TestWhatIsNotTheSame(t *testing.T) {
	thinned(t, func(log *zap.Logger, seen *observer.ObservedLogs) {
		for i := range 2 * thinBurst {
			log.Info("process started", zap.String("guest", fmt.Sprintf("ehr%d", i)))
			log.With(zap.String("guest", fmt.Sprintf("lab%d", i))).Info("process started")
		}
		if n := seen.Len(); n != 4*thinBurst {
			t.Errorf("%d lines of %d guests", n, 4*thinBurst)
		}
		for range 100 {
			log.Info("rare")
			time.Sleep(thinResetAfter)
		}
		if n := seen.FilterMessage("rare").Len(); n != 100 {
			t.Errorf("%d of 100 rare lines", n)
		}
	})
}

// Whatever a peer or a guest causes to be logged, the state kept about it is bounded.
func TestMoreSeriesThanAreKnown(t *testing.T) {
	thinned(t, func(log *zap.Logger, seen *observer.ObservedLogs) {
		for i := range 20 * maxSeries {
			log.Info("hello", zap.String("from", fmt.Sprint("host", i)))
		}
		if n := seen.Len(); n < maxSeries || n > maxSeries+thinBurst {
			t.Errorf("%d lines", n)
		}
		time.Sleep(thinResetAfter)
		if log.Info("a new one"); seen.FilterMessage("a new one").Len() != 1 {
			t.Error("it is not there")
		}
	})
}

// The log file keeps its newest lines intact, even if it was opened write-only.
func TestBoundFile(t *testing.T) {
	for name, flag := range map[string]int{"read and write": os.O_RDWR, "write only": os.O_WRONLY} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "log")
			f, err := os.OpenFile(path, flag|os.O_CREATE|os.O_APPEND, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			const limit = 10000
			q := NewQueue(f)
			q.Bound(limit)
			for i := range 1000 {
				fmt.Fprintf(q, "line %04d of a log that grows\n", i)
			}
			written(t, q)
			b, err := os.ReadFile(path)
			if err != nil || len(b) > limit || flag == os.O_RDWR && len(b) < limit/2-100 {
				t.Fatalf("%d bytes, %v", len(b), err)
			}
			lines := strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
			for i, l := range lines {
				if want := fmt.Sprintf("line %04d of a log that grows", 1000-len(lines)+i); l != want {
					t.Fatalf("%q in place of %q", l, want)
				}
			}
		})
	}
}

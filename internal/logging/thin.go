package logging

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Failed operations are retried, for days if a link is down, and each attempt logs a line. Keeping them all would fill
// a disk, or /run, which is memory, and would hide what has changed. Repeated lines are therefore written rarely, and
// different ones at once.

const (
	thinBurst      = 20               // lines of a series that are always written
	thinPauseMin   = time.Minute      // then the pauses between them double
	thinPauseMax   = time.Hour        // up to this
	thinResetAfter = 10 * time.Minute // a series ends after this long without a line
	maxSeries      = 1000             // series tracked at a time; all further ones share one
)

// Thin returns a logger that rate-limits lines that are identical except for numbers. A logger at debug level is
// returned unchanged.
func Thin(log *zap.Logger) *zap.Logger {
	if log.Core().Enabled(zapcore.DebugLevel) {
		return log
	}
	all := &repetitions{series: map[string]*series{}}
	return log.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core { return &thin{Core: c, all: all} }))
}

type thin struct {
	zapcore.Core
	all  *repetitions
	with string // text of the fields added by With
}

func (t *thin) With(fields []zapcore.Field) zapcore.Core {
	return &thin{Core: t.Core.With(fields), all: t.all, with: t.with + textOf(fields)}
}

func (t *thin) Check(e zapcore.Entry, c *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if t.Enabled(e.Level) {
		return c.AddCore(e, t)
	}
	return c
}

func (t *thin) Write(e zapcore.Entry, fields []zapcore.Field) error {
	suppressed, ok := t.all.take(t.with+e.LoggerName+"\x00"+stripNumbers(e.Message)+textOf(fields), e.Time)
	if !ok && e.Level < zapcore.DPanicLevel {
		return nil
	}
	if suppressed > 0 {
		fields = append(fields[:len(fields):len(fields)], zap.Int("left_out", suppressed))
	}
	return t.Core.Write(e, fields)
}

// textOf returns the text of the string, error and Stringer fields. It ignores numbers, which differ between attempts.
func textOf(fields []zapcore.Field) string {
	var b strings.Builder
	for _, f := range fields {
		switch f.Type {
		case zapcore.StringType:
			b.WriteString("\x00" + stripNumbers(f.String))
		case zapcore.ErrorType, zapcore.StringerType:
			b.WriteString("\x00" + stripNumbers(fmt.Sprint(f.Interface)))
		}
	}
	return b.String()
}

// stripNumbers removes numbers, such as ports and times, from a sentence. A single word, such as a guest's name, is
// unchanged.
func stripNumbers(text string) string {
	if !strings.Contains(text, " ") {
		return text
	}
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r == '.' {
			return -1
		}
		return r
	}, text)
}

type repetitions struct {
	mu     sync.Mutex
	series map[string]*series
}

type series struct {
	lines      int
	suppressed int // since the last written line
	last       time.Time
	written    time.Time
	pause      time.Duration
}

// take reports whether to write a line, and how many like it were suppressed before.
func (r *repetitions) take(key string, now time.Time) (suppressed int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.series[key]
	if s == nil && len(r.series) >= maxSeries {
		for k, old := range r.series {
			if now.Sub(old.last) >= thinResetAfter {
				delete(r.series, k)
			}
		}
		if len(r.series) >= maxSeries {
			key = ""
			s = r.series[key]
		}
	}
	if s == nil || now.Sub(s.last) >= thinResetAfter {
		fresh := &series{pause: thinPauseMin}
		if s != nil {
			fresh.suppressed = s.suppressed
		}
		s = fresh
		r.series[key] = s
	}
	s.last = now
	if s.lines++; s.lines > thinBurst {
		if now.Sub(s.written) < s.pause {
			s.suppressed++
			return 0, false
		}
		s.pause = min(2*s.pause, thinPauseMax)
	}
	suppressed, s.suppressed, s.written = s.suppressed, 0, now
	return suppressed, true
}

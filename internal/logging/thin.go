package logging

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// What can't be done is tried again, for days where a link is down, and each attempt has something to say. A log that keeps all of it fills a disk, or /run,
// which is memory, and hides what has changed. So a line that comes again and again is written seldom; one that says something else is written at once.

const (
	thinFree     = 20               // lines of a series that are all written
	thinPauseMin = time.Minute      // then the pauses between them double
	thinPauseMax = time.Hour        // up to this
	thinCalm     = 10 * time.Minute // a series that was quiet for so long is over
	thinSeries   = 1000             // that are known at a time; all others are one
)

// Thin returns a log that writes only some of the lines that say the same: the same but for numbers. A log of level debug stays whole.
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
	with string // what the fields say that every line has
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
	left, ok := t.all.take(t.with+e.LoggerName+"\x00"+numberless(e.Message)+textOf(fields), e.Time)
	if !ok && e.Level < zapcore.DPanicLevel {
		return nil
	}
	if left > 0 {
		fields = append(fields[:len(fields):len(fields)], zap.Int("left_out", left))
	}
	return t.Core.Write(e, fields)
}

// textOf is what the words among the fields say. Numbers differ from attempt to attempt.
func textOf(fields []zapcore.Field) string {
	var b strings.Builder
	for _, f := range fields {
		switch f.Type {
		case zapcore.StringType:
			b.WriteString("\x00" + numberless(f.String))
		case zapcore.ErrorType, zapcore.StringerType:
			b.WriteString("\x00" + numberless(fmt.Sprint(f.Interface)))
		}
	}
	return b.String()
}

// numberless is a sentence without its numbers: ports, times. A single word, as the name of a guest, stays whole.
func numberless(text string) string {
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
	lines   int
	left    int // out, since the last one that was written
	last    time.Time
	written time.Time
	pause   time.Duration
}

// take says whether a line is written, and how many like it were not before.
func (r *repetitions) take(key string, now time.Time) (left int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.series[key]
	if s == nil && len(r.series) >= thinSeries {
		for k, old := range r.series {
			if now.Sub(old.last) >= thinCalm {
				delete(r.series, k)
			}
		}
		if len(r.series) >= thinSeries {
			key = ""
			s = r.series[key]
		}
	}
	if s == nil || now.Sub(s.last) >= thinCalm {
		fresh := &series{pause: thinPauseMin}
		if s != nil {
			fresh.left = s.left
		}
		s = fresh
		r.series[key] = s
	}
	s.last = now
	if s.lines++; s.lines > thinFree {
		if now.Sub(s.written) < s.pause {
			s.left++
			return 0, false
		}
		s.pause = min(2*s.pause, thinPauseMax)
	}
	left, s.left, s.written = s.left, 0, now
	return left, true
}

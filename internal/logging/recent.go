package logging

import (
	"bytes"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// recentBytes is the least that Recent keeps of a long log. It holds up to twice as much.
const recentBytes = 256 << 10

// Recent keeps the end of a log in memory, for when the system's journal does not have it.
type Recent struct {
	mu    sync.Mutex
	lines []byte
}

// Remember returns a logger that also writes to a new Recent.
func Remember(log *zap.Logger) (*zap.Logger, *Recent) {
	r := new(Recent)
	c := zap.NewProductionEncoderConfig()
	c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	return log.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewTee(core, zapcore.NewCore(zapcore.NewJSONEncoder(c), zapcore.AddSync(r), core))
	})), r
}

// Write takes whole lines.
func (r *Recent) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lines = append(r.lines, p...); len(r.lines) > 2*recentBytes {
		_, rest, _ := bytes.Cut(r.lines[len(r.lines)-recentBytes:], []byte("\n"))
		r.lines = bytes.Clone(rest)
	}
	return len(p), nil
}

// Bytes returns the lines that are kept.
func (r *Recent) Bytes() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Clone(r.lines)
}

package consensus

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// raftLogger adapts log for the Raft library. The library repeats the same message many times per second while a voter
// is down, so its messages are sampled and logged at lower levels. This package logs the important events itself.
func raftLogger(log *zap.Logger) hclog.Logger {
	sampled := log.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(c, time.Minute, 1, 1000)
	})).Named("raft")
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Info})
	l.RegisterSink(logSink{sampled})
	return l
}

type logSink struct{ log *zap.Logger }

func (s logSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	logf := s.log.Debug
	if level >= hclog.Error {
		logf = s.log.Info
	}
	fields := make([]zap.Field, 0, len(args)/2)
	for i := 0; i+1 < len(args); i += 2 {
		fields = append(fields, zap.String(fmt.Sprint(args[i]), fmt.Sprint(args[i+1])))
	}
	logf(msg, fields...)
}

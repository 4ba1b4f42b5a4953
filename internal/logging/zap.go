package logging

import (
	"fmt"
	"os"

	"go.uber.org/zap"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// New returns a logger that writes JSON lines.
func New(level string, to zapcore.WriteSyncer) (*zap.Logger, error) {
	l, err := zapcore.ParseLevel(level)
	if err != nil {
		return nil, fmt.Errorf("log.level: %w", err)
	}
	c := zap.NewProductionEncoderConfig()
	c.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	return zap.New(zapcore.NewCore(escapingEncoder{zapcore.NewJSONEncoder(c)}, to, l), zap.AddCaller(), zap.ErrorOutput(to)), nil
}

// NewForTerminal returns a debug-level logger that writes readable lines to standard error.
func NewForTerminal() *zap.Logger {
	to := zapcore.Lock(os.Stderr)
	e := oneLineEncoder{escapingEncoder{zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())}}
	return zap.New(zapcore.NewCore(e, to, zapcore.DebugLevel), zap.Development(), zap.AddCaller(), zap.AddStacktrace(zapcore.WarnLevel), zap.ErrorOutput(to))
}

// escapingEncoder escapes characters that could control a terminal. Fields may hold text from other machines and
// guests.
type escapingEncoder struct{ zapcore.Encoder }

func (v escapingEncoder) Clone() zapcore.Encoder { return escapingEncoder{v.Encoder.Clone()} }

func (v escapingEncoder) EncodeEntry(e zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	b, err := v.Encoder.EncodeEntry(e, fields)
	if err != nil {
		return b, err
	}
	line := textfmt.JSON(b.String())
	b.Reset()
	b.AppendString(line)
	return b, nil
}

// oneLineEncoder escapes the message, which the console encoder would write verbatim, so that it stays on one line.
type oneLineEncoder struct{ zapcore.Encoder }

func (s oneLineEncoder) Clone() zapcore.Encoder { return oneLineEncoder{s.Encoder.Clone()} }

func (s oneLineEncoder) EncodeEntry(e zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	e.Message = textfmt.Text(e.Message)
	return s.Encoder.EncodeEntry(e, fields)
}

package logging

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Untrusted text neither forges a log line nor acts on the reader's terminal.
func TestLinesStayLines(t *testing.T) {
	const untrusted = "a\nb\x1b[2J\u009b2J\u202eabc\x7f"
	var out bytes.Buffer
	log, err := New("debug", zapcore.AddSync(&out))
	if err != nil {
		t.Fatal(err)
	}
	terminal := zap.New(zapcore.NewCore(oneLineEncoder{escapingEncoder{zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())}}, zapcore.AddSync(&out), zapcore.DebugLevel))
	for _, l := range []*zap.Logger{log, terminal} {
		out.Reset()
		l.With(zap.String("always", untrusted)).Info(untrusted, zap.Error(errors.New(untrusted)), zap.String(untrusted, untrusted))
		line, rest, _ := strings.Cut(out.String(), "\n")
		if rest != "" || textfmt.Text(strings.ReplaceAll(line, "\t", " ")) != strings.ReplaceAll(line, "\t", " ") {
			t.Errorf("the log has %q", out.String())
		}
		if l != log {
			continue
		}
		var fields map[string]any
		if err := json.Unmarshal([]byte(line), &fields); err != nil || fields["msg"] != untrusted || fields["error"] != untrusted || fields["always"] != untrusted || fields[untrusted] != untrusted {
			t.Errorf("the log is read as %q, %v", fields, err)
		}
	}
}

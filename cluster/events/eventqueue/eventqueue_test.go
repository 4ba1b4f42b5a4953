package eventqueue

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
)

// Events that occur while the log can't be written are written later, in order. Events queued before shutdown are
// written at shutdown.
func TestEventsWaitForTheLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "later")
	path := filepath.Join(dir, "events.jsonl")
	synctest.Test(t, func(t *testing.T) {
		to := audit.OpenPatient(path, "a", audit.Limits{})
		defer to.Close()
		r := New(zap.NewNop())
		ctx, end := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			r.Run(ctx, to, []audit.Event{{Kind: audit.DaemonStart}})
		}()
		r.Note(audit.Fault, "g", 3, map[string]any{"what": "first"})
		synctest.Wait()
		if _, err := os.Stat(path); err == nil {
			t.Error("the log is there: this test shows nothing")
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(summarizeInterval + time.Second) // by the clock of this test
		synctest.Wait()
		written := func() string {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			return string(text)
		}
		text := written()
		start, first := strings.Index(text, string(audit.DaemonStart)), strings.Index(text, `"first"`)
		if start < 0 || first < start {
			t.Errorf("the log has %s", text)
		}
		r.Note(audit.Fault, "g", 3, map[string]any{"what": "last"})
		end()
		<-done
		if text := written(); !strings.Contains(text, `"last"`) {
			t.Errorf("at the end the log has %s", text)
		}
	})
}

// Who notes something goes on, whatever the log does.
func TestCallersDoNotBlock(t *testing.T) {
	r := New(zap.NewNop())
	for range 2 * maxQueued {
		r.Note(audit.Fault, "", 0, nil)
	}
	if len(r.queue) != maxQueued {
		t.Errorf("%d events are kept", len(r.queue))
	}
}

package qmp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// qemu is a fake that answers each command as scripted, and first sends whatever precedes the reply.
func qemu(t *testing.T, answers map[string][]string) *Conn {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "qmp")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		fmt.Fprintln(c, `{"QMP": {"version": {"qemu": {"micro": 22, "minor": 2, "major": 7}}, "capabilities": ["oob"]}}`)
		decoder := json.NewDecoder(c)
		for {
			var request struct{ Execute string }
			if decoder.Decode(&request) != nil {
				return
			}
			replies := answers[request.Execute]
			if request.Execute == "qmp_capabilities" {
				replies = []string{`{"return": {}}`}
			}
			if len(replies) == 0 {
				return // as a QEMU that crashes
			}
			fmt.Fprintln(c, replies[0])
			answers[request.Execute] = replies[1:]
		}
	}()
	c, err := Dial(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func eventJSON(kind string, second, microsecond int, data string) string {
	return fmt.Sprintf(`{"event": %q, "data": %s, "timestamp": {"seconds": %d, "microseconds": %d}}`, kind, data, second, microsecond)
}

func TestAnswers(t *testing.T) {
	c := qemu(t, map[string][]string{
		"query-status": {`{"return": {"running": true}}`},
		"migrate":      {`{"error": {"class": "GenericError", "desc": "COLO is not supported"}}`},
	})
	if b, err := c.Do(t.Context(), "query-status", nil); err != nil || string(b) != `{"running": true}` {
		t.Errorf("%s, %v", b, err)
	}
	if _, err := c.Do(t.Context(), "migrate", Args{"uri": "tcp:x"}); err == nil || err.Error() != "migrate: GenericError: COLO is not supported" {
		t.Errorf("QEMU's own message is not passed on: %v", err)
	}
	if _, err := c.Do(t.Context(), "stop", nil); !errors.Is(err, errGone) {
		t.Errorf("QEMU has crashed, and the error is %v", err)
	}
}

func TestPausesAndEvents(t *testing.T) {
	c := qemu(t, map[string][]string{"cont": {strings.Join([]string{
		eventJSON("STOP", 10, 0, "{}"), eventJSON("RESUME", 10, 500, "{}"), // before what is asked for
		eventJSON("RESUME", 20, 0, "{}"), // of a pause that had begun before
		eventJSON("STOP", 20, 999_000, "{}"), eventJSON("RESUME", 21, 50_000, "{}"),
		eventJSON("COLO_EXIT", 22, 0, `{"mode": "primary", "reason": "error"}`),
		eventJSON("STOP", 23, 0, "{}"), // lasts
		`{"return": {}}`,
	}, "\n")}})
	if _, err := c.Do(t.Context(), "cont", nil); err != nil {
		t.Fatal(err)
	}
	if p := c.Pauses(time.Unix(15, 0)); len(p) != 1 || p[0] != 51*time.Millisecond {
		t.Errorf("%v", p)
	}
	if data, ok := c.Happened("COLO_EXIT"); !ok || !strings.Contains(data, `"reason": "error"`) {
		t.Errorf("%q, %v", data, ok)
	}
	if _, ok := c.Happened("SHUTDOWN"); ok {
		t.Error("there was no such event")
	}
}

func TestMigration(t *testing.T) {
	for _, test := range []struct {
		last, wanted, wantText string
	}{
		{`{"return": {"status": "colo"}}`, "colo", ""},
		{`{"return": {"status": "failed", "error-desc": "Unable to write to socket"}}`, "colo", "the migration is failed, not colo: Unable to write to socket"},
		{`{"return": {"status": "completed"}}`, "colo", "the migration is completed, not colo: "},
	} {
		c := qemu(t, map[string][]string{"query-migrate": {`{"return": {"status": "setup"}}`, `{"return": {"status": "active"}}`, test.last}})
		err := c.AwaitMigration(t.Context(), test.wanted)
		if fmt.Sprint(err) != test.wantText && (err != nil || test.wantText != "") {
			t.Errorf("%s: %v", test.last, err)
		}
	}
	c := qemu(t, map[string][]string{"query-migrate": {`{"return": {"status": "active"}}`, `{"return": {"status": "active"}}`}})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	if err := c.AwaitMigration(ctx, "completed"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

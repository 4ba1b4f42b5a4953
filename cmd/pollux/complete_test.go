package main

import (
	"bytes"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func complete(t *testing.T, args ...string) (out, errs string) {
	t.Helper()
	var o, e bytes.Buffer
	p := &app{}
	root := p.rootCommand()
	root.SetOut(&o)
	root.SetErr(&e)
	if code := p.execute(t.Context(), root, append([]string{"__complete"}, args...)); code != exitDone {
		t.Errorf("%v ends with %d: %s", args, code, e.String())
	}
	return o.String(), e.String()
}

// The tab key brings names that the daemon knows, for guests, machines and alarms.
func TestNamesComplete(t *testing.T) {
	d := newLiar(t)
	d.turn(1, false)
	for _, command := range []string{"guest show", "guest status", "guest start", "host show", "alarm acknowledge", "member remove", "user remove"} {
		out, _ := complete(t, append(strings.Fields(command), "")...)
		if lines := strings.Split(strings.TrimSpace(out), "\n"); len(lines) < 2 || !strings.HasPrefix(lines[len(lines)-1], ":4") {
			t.Errorf("%s: %q", command, out)
		}
	}
}

// A daemon that accepts the request and never answers does not block the shell, and nothing is printed.
func TestCompletionGivesUp(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv(socketVariable, socket)
	begun := time.Now()
	out, errs := complete(t, "guest", "show", "")
	if strings.TrimSpace(out) != ":4" || strings.Contains(errs, "pollux:") {
		t.Errorf("%q, %q", out, errs)
	}
	if took := time.Since(begun); took > 10*completionTimeout {
		t.Errorf("the shell waited for %v", took)
	}
}

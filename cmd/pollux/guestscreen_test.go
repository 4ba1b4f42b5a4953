package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/displaytest"
)

func TestWhoGetsAScreen(t *testing.T) {
	for line, want := range map[string]bool{"": false, "--screen": true, "--os windows": true, "--os windows --screen=false": false} {
		var s guestSettings
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		s.flags(f)
		spec := raftstate.Spec{Firmware: raftstate.FirmwareUEFI}
		if err := f.Parse(strings.Fields(line)); err != nil || s.applyTo(&spec, f.Changed) != nil || spec.Screen != want {
			t.Errorf("%q: screen %v: %v", line, spec.Screen, err)
		}
	}
	for firmware, want := range map[string]bool{raftstate.FirmwareUEFI: true, "": false} { // a description specifies Windows
		spec := raftstate.Spec{Firmware: firmware, CPU: raftstate.CPUSpec{HyperV: true}}
		if err := new(guestSettings).applyTo(&spec, func(string) bool { return false }); err != nil || spec.Screen != want {
			t.Errorf("firmware %q: screen %v: %v", firmware, spec.Screen, err)
		}
	}
}

func TestCommandsOfAScreen(t *testing.T) {
	dir, err := os.MkdirTemp("", "pollux") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	t.Chdir(dir)
	t.Setenv(socketVariable, filepath.Join(dir, "daemon"))
	m := &displaytest.Machine{}
	monitor := display.NewMonitor(m, display.Unprotected)
	var given atomic.Int32
	var deleted atomic.Bool
	daemon := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = console.Guest{Spec: raftstate.Spec{Screen: true}}
		var q console.ScreenRequest
		switch _ = json.NewDecoder(r.Body).Decode(&q); {
		case deleted.Load():
			answer = console.Errorf(console.CodeNoSuchGuest, "there is no such guest")
		case strings.HasSuffix(r.URL.Path, "/screenshot"):
			answer = "a frame"
		case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/screen"):
			answer, _ = monitor.Poll(r.Context(), r.FormValue("after"), 0)
		case len(q.Events) > 0 && monitor.SendInput(r.Context(), q.ScreenInput) == nil && given.Add(1) == 1:
			answer = console.Errorf(console.CodeUnavailable, "a has not answered")
		}
		if e, is := answer.(*console.Error); is {
			w.WriteHeader(e.Code.HTTPStatus())
		}
		_ = json.NewEncoder(w).Encode(answer)
	})}
	l, err := net.Listen("unix", "daemon")
	if err != nil {
		t.Fatal(err)
	}
	go daemon.Serve(l)
	defer daemon.Close()
	run := func(line string, want int, wantText string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var printed bytes.Buffer
		p := &app{}
		root := p.rootCommand()
		root.SetOut(&printed)
		root.SetErr(&printed)
		if code := p.execute(ctx, root, strings.Fields(line)); code != want || !strings.Contains(printed.String(), wantText) {
			t.Errorf("pollux %s ends with %d: %s", line, code, &printed)
		}
	}
	private := func(path string) {
		t.Helper()
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("others can open %s: %v", path, err)
		}
	}

	run("guest keys g enter nonsense", exitUsage, `unknown key "nonsense"`)
	run("guest keys g ctrl-alt-del enter", 0, "") // the first answer is lost
	m.Expect(t, display.Event{Hold: display.LeftCtrl | display.LeftAlt, Key: 0xd3}, display.Event{}, display.Event{Key: 0x1c})
	run("guest screenshot g disk0.raw", exitUsage, "ending in .png")
	run("guest screenshot g -", 0, "a frame")
	run("guest screenshot g g.png", 0, "")
	private("g.png")
	run("guest screen g g.png", 1, "is not a socket")
	run("guest screen g daemon", 1, "another program is listening")
	run("guest screen g @everybody", exitUsage, "must be a file name")
	run("vm run --kernel builtin:ledger --vnc vnc", exitUsage, "--vnc requires --firmware")

	left, err := net.ListenUnix("unix", &net.UnixAddr{Name: "vnc"}) // by a command that was killed
	if err != nil {
		t.Fatal(err)
	}
	left.SetUnlinkOnClose(false)
	left.Close()
	over := make(chan struct{})
	go func() {
		defer close(over)
		run("guest screen g vnc", exitCode(console.Errorf(console.CodeNoSuchGuest, "")), "there is no such guest")
	}()
	var viewer net.Conn
	for end := time.Now().Add(time.Minute); viewer == nil; time.Sleep(10 * time.Millisecond) {
		if viewer, err = net.Dial("unix", "vnc"); time.Now().After(end) {
			t.Fatal(err)
		}
	}
	defer viewer.Close()
	private("vnc")
	if _, err := io.WriteString(viewer, "RFB 003.008\n\x01\x01"+"\x04\x01\x00\x00\x00\x00\x00a"); err != nil {
		t.Fatal(err)
	}
	m.Expect(t, display.Event{Key: 0x1e})
	deleted.Store(true)
	<-over
	if _, err := os.Lstat("vnc"); err == nil {
		t.Error("the socket stays")
	}
}

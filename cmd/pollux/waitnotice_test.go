package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
)

// cancelOnNotice is a standard error that interrupts its command at the first notice.
type cancelOnNotice struct {
	printed strings.Builder
	cancel  func()
}

func (c *cancelOnNotice) Write(p []byte) (int, error) {
	if strings.HasPrefix(string(p), "pollux: waiting for ") {
		c.cancel()
	}
	return c.printed.Write(p)
}

func TestEveryCommandReportsWhatItWaitsFor(t *testing.T) {
	mockDaemon(t, func(http.ResponseWriter, *http.Request) { <-t.Context().Done() })
	var running sync.WaitGroup
	defer running.Wait()
	daemonOnly := []string{"cert confirm", "events keys", "fault report", "help", "site accept", "version"}
	all := (&app{}).rootCommand()
	for _, c := range leaves(all) {
		path := commandKey(c)
		line, asks := commandLines[path]
		decided := clusterWaits[path]+localWaits[path] != "" || slices.Contains(withoutNotice, path) || slices.Contains(daemonOnly, path)
		if !decided && (!asks || c.Flag("wait") != nil) {
			t.Errorf("declare in waitsubject.go what `pollux %s` waits for", path)
		}
		if !asks || slices.Contains(withoutNotice, path) {
			continue
		}
		args := strings.Fields(path + " " + line)
		if i := slices.Index(args, "SCHEDULE"); i >= 0 {
			args[i] = "every 6h"
		}
		p := &app{notices: true}
		root := p.rootCommand()
		running.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			out, errs := &strings.Builder{}, &cancelOnNotice{cancel: cancel}
			root.SetOut(out)
			root.SetErr(errs)
			p.execute(ctx, root, args)
			if printed := errs.printed.String(); !strings.Contains(printed, "pollux: waiting for ") || strings.Contains(printed, "  ") || strings.Contains(out.String(), "waiting for") {
				t.Errorf("pollux %s: stderr %q, stdout %q", path, printed, out)
			}
		})
	}
	for _, path := range slices.AppendSeq(slices.Collect(maps.Keys(clusterWaits)), maps.Keys(localWaits)) {
		if _, rest, err := all.Find(strings.Fields(path)); err != nil || len(rest) > 0 {
			t.Errorf("there is no `pollux %s`", path)
		}
	}
}

func TestWaitSubject(t *testing.T) {
	merged, err := os.CreateTemp(t.TempDir(), "")
	must(err)
	defer merged.Close()
	for line, want := range map[string]string{
		"guest shutdown ehr": "guest ehr to shut down", "guest start --tag db": "each guest tagged db to start", "migrate ehr b": "guest ehr to switch over",
		"guest stop ehr --dry-run --socket /s": "the daemon at /s to respond", "disk import a b": "a to be imported to b",
		"status --nagios": "", "status --watch": "", "events -f": "", "console ehr": "", "guest stop ehr --json": "", "events -o csv": "",
	} {
		p := &app{}
		cmd, rest, err := p.rootCommand().Find(strings.Fields(line))
		must(err)
		must(cmd.ParseFlags(rest))
		cmd.SetOut(merged)
		cmd.SetErr(merged)
		if got := p.waitSubject(cmd, cmd.Flags().Args()); got != want {
			t.Errorf("%s 2>&1: %q, want %q", line, got, want)
		}
	}
}

func TestNoticesYieldToOtherOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var errs strings.Builder
		cmd := &cobra.Command{}
		cmd.SetOut(io.Discard)
		cmd.SetErr(&errs)
		n := startNotice(cmd, "x")
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			n.mu.Lock()
			defer n.mu.Unlock()
			if errs.String() != want {
				t.Errorf("%q, want %q", &errs, want)
			}
			errs.Reset()
		}
		for range 3 {
			after(time.Second, "")
			fmt.Fprintln(cmd.OutOrStdout(), "a result")
		}
		after(noticeDelay, "pollux: waiting for x (5s)\n")
		after(noticeRepeat, "pollux: waiting for x (35s)\n")

		keys, keyboard := io.Pipe()
		go (&prompter{in: bufio.NewReader(keys), out: cmd.ErrOrStderr(), interactive: true}).question("Name", "")
		after(time.Hour, "Name: ")
		fmt.Fprintln(keyboard, "a")
		after(noticeDelay, "pollux: waiting for x (2s)\n")

		cmd.SetIn(keys)
		go readInput(cmd, "-", "the token")
		after(noticeDelay, "pollux: waiting for the token on standard input (2s)\n")
		keyboard.Close()
		synctest.Wait()

		bar := newProgress(cmd.ErrOrStderr())
		bar.update(0, 1024)
		after(time.Minute, "\r\x1b[K  0% of "+bytesText(1024))
		bar.end()
		after(noticeDelay, "\r\x1b[Kpollux: waiting for x (1m2s)\n")
		n.stop()
		after(time.Hour, "")
	})
}

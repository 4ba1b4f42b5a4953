package member

import (
	"bufio"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// An open page shows a failover as it happens, although a host has gone silent: no viewer waits for that host.
func TestAnOpenPageFollowsAFailover(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	log, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	b := joinAs(t, a, "b", "host", func(m *machine) { m.inOwnProcess("host", log) })
	joinAs(t, a, "w", "witness")
	a.eventually("the witness leads three voters", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && s.Leader == "w" && s.Quorum.Voters == 3 && s.Quorum.Healthy && alive(s) == 3
	})
	u, err := a.client.AddUser(t.Context(), console.AddUserRequest{Name: "anna", Role: auth.Operator})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("it is protected", protectedBy("a", "b"))
	if _, err := a.client.Switchover(t.Context(), "g", console.SwitchoverRequest{}); err != nil {
		t.Fatal(err)
	}
	g := a.sees("it runs on b", protectedBy("b", "a"))

	q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+a.cfg.APIAddress+"/live?page=/guests/g", nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("Authorization", "Bearer "+u.Token)
	page, err := (&http.Client{Transport: a.trusted()}).Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Body.Close()
	pageUpdates := make(chan string)
	go func() {
		defer close(pageUpdates)
		for r := bufio.NewReader(page.Body); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			select {
			case pageUpdates <- line:
			case <-t.Context().Done():
				return
			}
		}
	}()
	receivedText := "" // the received text may contain several messages, in any order
	waitForText := func(text string) {
		t.Helper()
		for end := time.After(limit); !strings.Contains(receivedText, text); {
			select {
			case line, more := <-pageUpdates:
				if !more {
					t.Fatalf("the page has ended before it shows %q", text)
				}
				if os.Getenv("POLLUX_TEST_LOG") != "" {
					t.Logf("%.3000s", line)
				}
				receivedText += line
			case <-end:
				t.Fatalf("the page does not show %q", text)
			}
		}
	}
	waitForText("a takes over if b is lost.")

	receivedText = ""
	for _, kill := range []struct {
		pid int
		how syscall.Signal
	}{{int(b.pid.Load()), syscall.SIGSTOP}, {process(g, "b").PID, syscall.SIGKILL}} {
		if err := syscall.Kill(kill.pid, kill.how); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { _ = syscall.Kill(int(b.pid.Load()), syscall.SIGCONT) })
	waitForText("is running unprotected") // b is silent all the while
	waitForText("b is not responding")
}

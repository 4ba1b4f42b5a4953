package dataplane

import (
	"io"
	"strings"
	"testing"
)

// What is typed waits for the guest, within limits.
func TestKeys(t *testing.T) {
	k := newConsoleInput()
	got, done := "", make(chan struct{})
	if k.add([]byte("ls\r")) != 3 || k.add([]byte(strings.Repeat("x", maxConsoleInput))) != maxConsoleInput-3 {
		t.Error("it takes more than its capacity, or less")
	}
	go func() {
		defer close(done)
		b, err := io.ReadAll(k)
		if err != nil {
			t.Error(err)
		}
		got = string(b)
	}()
	for n := 0; n == 0; {
		n = k.add([]byte("y")) // once there is space again
	}
	for len(k.waiting()) > 0 {
		continue
	}
	k.close()
	<-done
	if got != "ls\r"+strings.Repeat("x", maxConsoleInput-3)+"y" {
		t.Errorf("%d bytes: %.10q", len(got), got)
	}
}

func (k *consoleInput) waiting() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return string(k.pending)
}

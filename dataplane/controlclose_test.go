package dataplane

import (
	"errors"
	"net"
	"path/filepath"
	"syscall"
	"testing"
)

// The daemon takes a refused connection as evidence that the guest has stopped, but not a missing socket.
func TestAClosedControlSocketRefuses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sock")
	l, err := listenControl(path)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	if _, err := net.Dial("unix", path); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connect: %v", err)
	}
}

package connlimit

import (
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// A client that waits while no file descriptor is left is accepted as soon as there is one, and the error is logged
// once.
func TestAcceptingOutlastsALackOfDescriptors(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	caller, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()

	var limit unix.Rlimit
	if err := unix.Prlimit(0, unix.RLIMIT_NOFILE, nil, &limit); err != nil {
		t.Fatal(err)
	}
	if err := unix.Prlimit(0, unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}, nil); err != nil {
		t.Fatal(err)
	}
	reported := 0
	next := Accepter{From: l, OnError: func(err error) {
		if reported++; !errors.Is(err, unix.EMFILE) {
			t.Errorf("another error: %v", err)
		}
		if err := unix.Prlimit(0, unix.RLIMIT_NOFILE, &limit, nil); err != nil {
			t.Error(err)
		}
	}}
	conn, ok := next.Next()
	if !ok || reported != 1 {
		t.Fatalf("accepted: %v, reported %d times", ok, reported)
	}
	conn.Close()
	l.Close()
	if _, ok := next.Next(); ok {
		t.Error("a closed listener accepts a connection")
	}
}

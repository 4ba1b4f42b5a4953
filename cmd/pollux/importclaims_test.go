package main

import (
	"context"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestASandboxedImportCannotClaimMoreThanIsLeft(t *testing.T) {
	output, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	// Half a PiB, as claimed by a process for which this directory is the top of the file system.
	if err := unix.FcntlFlock(output.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 1 << 30, Len: 1 << 29}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if relayClaim(ctx, output.Name()) == nil {
		t.Error("the claim was accepted")
	}
}

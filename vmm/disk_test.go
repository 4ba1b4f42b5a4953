package vmm

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"
)

func TestDiskErrorsAreLoggedOnceAKind(t *testing.T) {
	core, logs := observer.New(zap.ErrorLevel)
	reported := 0
	w := &diskErrorLog{log: zap.New(core), notify: func(e DiskError) bool { reported++; return e.Op == "write" }}
	for range 3 {
		for _, e := range []DiskError{
			{Op: "write", Err: fmt.Errorf("write: %w", unix.ENOSPC)}, {Op: "write", Err: unix.EIO},
			{Op: "read", Err: unix.EIO}, {Op: "flush", Err: errors.New("gone")},
		} {
			if w.failed(e) != (e.Op == "write") {
				t.Errorf("%v: not held as specified", e)
			}
		}
	}
	if logs.Len() != 4 || reported != 12 {
		t.Errorf("%d lines, %d calls", logs.Len(), reported)
	}
	for i, want := range []string{"free up disk space", "kernel's log", "kernel's log", "durable"} {
		if got := fmt.Sprint(logs.All()[i].ContextMap()["advice"]); !strings.Contains(got, want) {
			t.Errorf("line %d advises %q", i, got)
		}
	}
}

package dataplane

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/roles"
	"github.com/pollux-ha/pollux/fencing"
)

// A process reports the outcome of a command only for a short time. One with nothing to report states that explicitly,
// because a daemon takes a process without facts for one of the previous version.
func TestNoticesPass(t *testing.T) {
	p := &process{log: zap.NewNop(), changed: make(chan struct{}, 1)}
	p.roles.Open(roles.Config{Timeouts: ipc.ProcessTimeouts{Silence: time.Hour}, Machine: noMachine{}, Changed: p.notifyChange, Log: p.log})
	defer p.roles.Close()
	reported := func() ipc.Status {
		s := ipc.Status{NoRoom: "disk 0 are waiting for disk space"}
		p.addFacts(&s, raftstate.Assignment{})
		return s
	}
	if s := reported(); s.Facts == nil || len(s.Facts) != 0 || s.Detail != s.NoRoom {
		t.Errorf("at first: %+v", s)
	}
	p.notifyChange("dump: the disk is full")
	if s := reported(); len(s.Facts) != 1 || s.Facts[0].Since.IsZero() || !strings.Contains(s.Detail, "dump: the disk is full (since ") {
		t.Errorf("after a command: %+v", s)
	}
	p.noticedAt = fencing.Boot() - noticeDuration
	if s := reported(); len(s.Facts) != 0 || s.Detail != s.NoRoom {
		t.Errorf("later: %+v", s)
	}
}

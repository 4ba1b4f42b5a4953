package store

import (
	"testing"

	"github.com/pollux-ha/pollux/tests/loopdev"
)

// A failover rewrites the journal's header and the markers.
func TestFailoverOnAFullBtrfs(t *testing.T) {
	dir := loopdev.Mount(t, "btrfs", 256<<20)
	s := open(t, config(dir))
	if err := s.BeginResync(5); err != nil {
		t.Fatal(err)
	}
	commit(t, s, 1, false, 0, "")
	commit(t, s, 2, false, 0, "journalled")
	if err := s.TestWrite(); err != nil {
		t.Fatal(err)
	}
	loopdev.Fill(t, dir)
	s.StopWaitingForSpace()
	if err := takeOver(s, 6, 2); err != nil {
		t.Error(err)
	}
}

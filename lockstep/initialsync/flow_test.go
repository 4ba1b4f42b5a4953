package initialsync

import "testing"

func TestDigestsPauseAndResume(t *testing.T) {
	f, queue := &Sync{disks: make([]diskSync, 2)}, make([]chunkDigest, maxQueued)
	for _, step := range []struct {
		queued       int
		sends, pause bool
	}{{maxQueued - 1, false, false}, {maxQueued, true, true}, {maxQueued - 1, false, false}, {maxQueued / 2, true, false}, {0, false, false}} {
		f.disks[1].compare = queue[:step.queued]
		if m := f.Flow(); (m != nil) != step.sends || m != nil && m.Pause != step.pause {
			t.Errorf("%d queued: %+v", step.queued, m)
		}
	}
}

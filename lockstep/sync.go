package lockstep

import (
	"errors"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

// synchronize is the goroutine that copies the guest to a replica, until everything has been sent or the stream ends.
func (t *peer) synchronize(s *stream, f *initialsync.Sync) {
	go f.FlushDisks()
	var buf []byte
	var flowControl bool // the replica supports DigestFlow
	yielder := t.newYielder()
	for {
		select {
		case <-f.Wake():
		case <-s.closed:
			return
		}
		if f.Ended() {
			return
		}
		for more := true; more; {
			t.e.mu.Lock()
			waiting, peer := t.progress.waiting, t.dialer.Peer()
			t.e.mu.Unlock()
			if flowControl = flowControl || peer.Queries && peer.ProcessID == s.processID; flowControl {
				if m := f.Flow(); m != nil {
					t.write(s, m)
				}
			}
			if waiting {
				break
			}
			if m := f.Answer(); m != nil {
				t.write(s, m)
			}
			copied, err := f.Copy(&buf)
			if err != nil {
				t.syncFailed(s, err)
				return
			}
			yielder.Yield()
			t.e.mu.Lock()
			full := t.e.diskWrites.copyFull(t.cfg.WriteBytes) // if so, wait for the next epoch
			t.e.mu.Unlock()
			requested := f.CopyDisks(full)
			if f.Ended() {
				return
			}
			if f.Due() {
				t.e.mu.Lock()
				t.e.kick()
				t.e.mu.Unlock()
			}
			select {
			case <-s.closed:
				return
			default:
				more = copied || requested
			}
		}
	}
}

func (t *peer) syncFailed(s *stream, err error) {
	bad := (*initialsync.UnreadablePage)(nil)
	if m, ok := t.cfg.Machine.(pageRepairer); ok && errors.As(err, &bad) {
		m.FoundDamaged(bad.Page)
	}
	t.e.mu.Lock()
	s.fail(err)
	t.e.mu.Unlock()
}

// syncDone records and logs how the replica's disks were synchronized.
func (t *peer) syncDone(f *initialsync.Sync) {
	if t.syncMethod = f.Summary(); t.syncMethod != "" {
		t.e.log.Info("the replica's disks are synchronized", zap.String("how", t.syncMethod))
	}
}

package lockstep

import (
	"errors"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

// synchronize is the goroutine that copies the guest to a replica, until everything has been sent or the stream ends.
func (t *peer) synchronize(s *stream, f *initialsync.Fill) {
	go f.Settle()
	var buf []byte
	var pauses bool // the replica supports DigestFlow
	yielder := t.newYielder()
	for {
		select {
		case <-f.Wake():
		case <-s.closed:
			return
		}
		if f.Over() {
			return
		}
		for more := true; more; {
			t.e.mu.Lock()
			waiting, peer := t.progress.waiting, t.calls.Peer()
			t.e.mu.Unlock()
			if pauses = pauses || peer.Queries && peer.ProcessID == s.processID; pauses {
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
				t.fillFailed(s, err)
				return
			}
			yielder.GiveWay()
			t.e.mu.Lock()
			full := t.e.mirror.copyFull(t.cfg.WriteBytes) // if so, wait for the next epoch
			t.e.mu.Unlock()
			asked := f.CopyDisks(full)
			if f.Over() {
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
				more = copied || asked
			}
		}
	}
}

func (t *peer) fillFailed(s *stream, err error) {
	bad := (*initialsync.UnreadablePage)(nil)
	if m, ok := t.cfg.Machine.(mender); ok && errors.As(err, &bad) {
		m.FoundDamaged(bad.Page)
	}
	t.e.mu.Lock()
	s.fail(err)
	t.e.mu.Unlock()
}

// filled records and logs how the replica's disks were synchronized.
func (t *peer) filled(f *initialsync.Fill) {
	if t.howFilled = f.Summary(); t.howFilled != "" {
		t.e.log.Info("the replica's disks are synchronized", zap.String("how", t.howFilled))
	}
}

package preseed

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/replica/store"
)

// Receive runs the third host's side of the protocol, after its Welcome. It returns the error that made the connection
// unusable. closeConn must close the connection. If the guest is stopped, stoppedIn is its term, and the first round
// completes the copy. Otherwise it is 0.
func Receive(s *store.Store, target *store.Preseed, stoppedIn raftstate.Term, r *checkpoint.Reader, w *checkpoint.Writer, closeConn func()) error {
	yield, end := cpuyield.Begin()
	defer end()
	for {
		if err := w.Write(&checkpoint.DiskBase{Base: s.Base()}); err != nil {
			return err
		}
		remote, err := readMessage[*checkpoint.DiskChanges](r)
		if err != nil {
			return err
		}
		digestErr := make(chan error, 1)
		go func() {
			err := s.Digests(remote, func(m *checkpoint.DiskDigests) error { return w.Write(m) })
			if digestErr <- err; err != nil {
				closeConn()
			}
		}()
		base, err := receiveRound(target, r, yield)
		if err != nil {
			select {
			case first := <-digestErr:
				if first != nil {
					return first
				}
			default:
			}
			return err
		}
		if err := <-digestErr; err != nil {
			return err
		}
		if err = target.TakeBase(base); err == nil && stoppedIn != 0 {
			err = target.Complete(stoppedIn)
		}
		if err != nil {
			return err
		}
	}
}

// receiveRound stores the data of one round and returns the base that ends the round.
func receiveRound(target *store.Preseed, r *checkpoint.Reader, yield func()) (base checkpoint.BaseID, err error) {
	for {
		m, err := r.Next()
		if err != nil {
			return base, err
		}
		switch m := m.(type) {
		case *checkpoint.DiskData:
			if err := target.Write(m.DiskWrite); err != nil {
				return base, err
			}
			yield()
		case *checkpoint.DiskBase:
			return m.Base, nil
		default:
			return base, fmt.Errorf("%w: a %T among the data of disks", checkpoint.ErrCorrupt, m)
		}
	}
}

// readMessage reads a message, which must be of type M.
func readMessage[M checkpoint.Message](r *checkpoint.Reader) (msg M, err error) {
	m, err := r.Next()
	if err != nil {
		return msg, err
	}
	msg, ok := m.(M)
	if !ok {
		return msg, fmt.Errorf("%w: a %T where a %T is due", checkpoint.ErrCorrupt, m, msg)
	}
	return msg, nil
}

package preseed

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/replica/store"
)

// Receive runs the third host's side of the protocol, after its Welcome. It returns the error that made the connection
// unusable. closeConn must close the connection.
func Receive(s *store.Store, to *store.Ahead, r *checkpoint.Reader, w *checkpoint.Writer, hangUp func()) error {
	giveWay, end := cpuyield.Begin()
	defer end()
	for {
		if err := w.Write(&checkpoint.DiskBase{Base: s.Base()}); err != nil {
			return err
		}
		there, err := next[*checkpoint.DiskChanges](r)
		if err != nil {
			return err
		}
		told := make(chan error, 1)
		go func() {
			err := s.Digests(there, func(m *checkpoint.DiskDigests) error { return w.Write(m) })
			if told <- err; err != nil {
				hangUp()
			}
		}()
		base, err := write(to, r, giveWay)
		if err != nil {
			select {
			case first := <-told:
				if first != nil {
					return first
				}
			default:
			}
			return err
		}
		if err := <-told; err != nil {
			return err
		}
		if err := to.TakeBase(base); err != nil {
			return err
		}
	}
}

// write stores the data of one round and returns the base that ends the round.
func write(to *store.Ahead, r *checkpoint.Reader, giveWay func()) (base checkpoint.BaseID, err error) {
	for {
		m, err := r.Next()
		if err != nil {
			return base, err
		}
		switch m := m.(type) {
		case *checkpoint.DiskData:
			if err := to.Write(m.DiskWrite); err != nil {
				return base, err
			}
			giveWay()
		case *checkpoint.DiskBase:
			return m.Base, nil
		default:
			return base, fmt.Errorf("%w: a %T among the data of disks", checkpoint.ErrCorrupt, m)
		}
	}
}

// next reads a message, which must be of type M.
func next[M checkpoint.Message](r *checkpoint.Reader) (due M, err error) {
	m, err := r.Next()
	if err != nil {
		return due, err
	}
	due, ok := m.(M)
	if !ok {
		return due, fmt.Errorf("%w: a %T where a %T is due", checkpoint.ErrCorrupt, m, due)
	}
	return due, nil
}

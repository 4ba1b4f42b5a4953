package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// errUnreadable means that a page of the image cannot be read.
var errUnreadable = errors.New("the memory is damaged")

// servePages serves pages that the primary has lost. Only a complete image can supply them. Its pages are those of the
// epoch named in the reply, except for pages known to be lost here.
func (x *session) servePages(m *checkpoint.PagesWanted) error {
	s := x.s
	complete := s.holdsMemory()
	lost := x.lostPages()
	for _, p := range m.Pages {
		if int(p) >= s.cfg.RAM.Pages() {
			return fmt.Errorf("%w: page %d of a guest with %d pages is wanted", checkpoint.ErrCorrupt, p, s.cfg.RAM.Pages())
		}
		reply := &checkpoint.PageCopy{Page: p, Epoch: s.image.Epoch}
		if complete && s.image.Epoch >= m.Epoch && !slices.Contains(lost, p) {
			data := make([]byte, checkpoint.PageSize)
			if checkpoint.ReadPage(data, s.cfg.RAM, p) {
				reply.Data = data
			} else {
				s.log.Error("a page that the primary needs can't be read here either", zap.Uint32("page", p))
				s.MarkPageLost(p)
			}
		}
		s.log.Info("the primary asks for a page that it can't read", zap.Uint32("page", p), zap.Uint64("epoch", uint64(reply.Epoch)), zap.Bool("have", reply.Data != nil))
		if err := x.write(reply); err != nil {
			return err
		}
	}
	return nil
}

// MarkPageLost records that a page of the image is damaged or has the wrong content. If a primary is connected, it is asked
// to resend the page.
func (s *Side) MarkPageLost(page uint32) {
	s.mu.Lock()
	if s.newlyLost == nil {
		s.newlyLost = make(map[uint32]bool)
	}
	s.newlyLost[page] = true
	s.mu.Unlock()
	s.pagesLost()
}

// pagesLost notifies the state machine that the image has unusable pages, and drops a fork that might copy them.
func (s *Side) pagesLost() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fork.Load().ReadsMemory() {
		s.dropFork(errDamagedImage)
	}
	s.step(replicafsm.PagesLost{})
}

// stepStaged is Step for a staged epoch. It accounts for pages that were lost while the epoch was being read.
func (s *Side) stepStaged(e replicafsm.Staged) {
	s.mu.Lock()
	e.Lost = e.Lost || len(s.newlyLost) > 0
	s.step(e)
	s.mu.Unlock()
}

// takeNewlyLost returns the pages that were lost since the last call.
func (s *Side) takeNewlyLost() map[uint32]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.newlyLost
	s.newlyLost = nil
	return l
}

// lostPages returns all unusable pages of the image, including those reported since the last message. Such a page may
// still be readable: on some older kernels it reads as zeros.
func (x *session) lostPages() []uint32 {
	for p := range x.s.takeNewlyLost() {
		x.reader.MarkLost(p)
		delete(x.requestedPages, p) // the copy that was requested may be the one that is lost now
	}
	x.s.image.lost = x.reader.Lost() // for a stream that resumes after this one
	return x.s.image.lost
}

// requestLostPages asks the primary to resend unusable pages, with one request per loss on this stream. It is called after
// every message, and messages are frequent while a stream is open.
func (x *session) requestLostPages() error {
	lost := x.lostPages()
	maps.DeleteFunc(x.requestedPages, func(p uint32, _ bool) bool { // a page that has arrived may be lost again
		_, stillLost := slices.BinarySearch(lost, p)
		return !stillLost
	})
	var m checkpoint.PagesLost
	for _, p := range lost {
		if !x.requestedPages[p] && len(m.Pages) < checkpoint.MaxPagesPerMessage {
			m.Pages = append(m.Pages, p)
			x.requestedPages[p] = true
		}
	}
	if len(m.Pages) == 0 {
		return nil
	}
	x.s.log.Error("pages of the image are of no use: the primary is to send them again", zap.Uint32s("pages", m.Pages))
	x.s.pagesLost()
	return x.write(&m)
}

// comparePages checks pages of the image against the primary's checksums, which are valid for one epoch only.
func (x *session) comparePages(m *checkpoint.PageSums) error {
	s := x.s
	if !s.holdsMemory() || s.image.Epoch != m.Epoch {
		return nil
	}
	var differ []uint32
	content := make([]byte, checkpoint.PageSize)
	for i, p := range m.Pages {
		if int(p) >= s.cfg.RAM.Pages() {
			return fmt.Errorf("%w: the sum of page %d of a guest with %d pages", checkpoint.ErrCorrupt, p, s.cfg.RAM.Pages())
		}
		sum, err := s.pageSum(content, p)
		switch {
		case err != nil:
			s.log.Error("a page of the image can't be read", zap.Uint32("page", p), zap.Error(err))
			s.MarkPageLost(p)
		case sum != m.Sums[i] && !x.requestedPages[p]:
			differ = append(differ, p)
		}
	}
	return x.requestDiverged(differ, m.Epoch)
}

// requestDiverged requests pages that differ from the primary's, as many as fit in one message.
func (x *session) requestDiverged(pages []uint32, epoch raftstate.Epoch) error {
	if len(pages) == 0 {
		return nil
	}
	s, differs := x.s, &checkpoint.PagesLost{Differs: true, Pages: pages[:min(len(pages), checkpoint.MaxPagesPerMessage)]}
	s.log.Error("pages of the image are not what the primary has: it is to send them again", zap.Uint32s("pages", differs.Pages), zap.Uint64("epoch", uint64(epoch)))
	for _, p := range differs.Pages {
		x.reader.MarkLost(p)
		x.requestedPages[p] = true
	}
	s.pagesLost()
	return x.write(differs)
}

// sparse is implemented by RAM that can report which of its pages are backed by host memory.
type sparse interface {
	Populated(from, limit int) (start, end int, err error)
}

func (s *Side) pageSum(buf []byte, page uint32) (uint64, error) {
	if ram, ok := s.cfg.RAM.(sparse); ok {
		if start, _, err := ram.Populated(int(page), 1); err == nil && start > int(page) {
			return checkpoint.ZeroPageSum, nil
		}
	}
	if !checkpoint.ReadPage(buf, s.cfg.RAM, page) {
		return 0, errUnreadable
	}
	return checkpoint.PageSum(buf), nil
}

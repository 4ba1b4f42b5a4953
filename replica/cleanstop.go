package replica

import "github.com/pollux-ha/pollux/cluster/raftstate"

// EndedAt reports whether the store has received the writes of all epochs up to e and will receive no others. Only
// Handler.End may call it, because no session uses the image by then.
func (s *Side) EndedAt(e raftstate.Epoch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	acked, complete := s.core.Acked()
	return complete && acked == e && s.image.Epoch == e && s.progress.reportedRun == 0
}

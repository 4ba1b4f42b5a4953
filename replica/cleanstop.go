package replica

import "github.com/pollux-ha/pollux/cluster/raftstate"

// EndedAt reports that the store was given the writes of all epochs up to e, and will get no others.
// Only Handler.End may call it: no session uses the image by then.
func (s *Side) EndedAt(e raftstate.Epoch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	acked, complete := s.core.Acked()
	return complete && acked == e && s.image.Epoch == e && s.progress.heard == 0
}

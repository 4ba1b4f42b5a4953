package scheduler

import (
	"context"
	"encoding/json"
	"time"
)

// Two members may take themselves for the leader, and one may have lost the lead in the middle of a step. Neither can hurt a guest by that, but together
// they could give one room away twice, or move two replicas at once. So a step needs the turn, which is a replicated document.

const (
	// stepTime limits a step, from before its member asks for the turn.
	stepTime = 30 * time.Second
	// turnTime is for how long another member has to have had the turn before it is taken from it.
	turnTime = 2 * stepTime
)

// holder is the body of the document.
type holder struct {
	Member string `json:"member"`
}

// turn is since when this member has known of another one's turn, by its own clock.
type turn struct {
	version uint64
	since   time.Time
}

// free says whether the turn may be taken. A member's own is one that it could not give back: it takes one step at a time.
func (t *turn) free(version uint64, own bool, now time.Time) bool {
	if version != t.version {
		t.version, t.since = version, now
	}
	return version == 0 || own || now.Sub(t.since) >= turnTime
}

// take takes the turn, unless another member has it. Once it has, this member's log has all steps that were taken before.
func (s *Placer) take(ctx context.Context) (giveBack func(context.Context) error, err error) {
	d, self := s.p.Node.Document(Kind, turnName), holder{s.p.Config.Name}
	var has holder
	_ = json.Unmarshal(d.Body, &has) // what can't be read is another's
	if !s.turn.free(d.Version, has == self, time.Now()) {
		return nil, nil
	}
	if err := s.p.Node.Post(ctx, d, self, ""); err != nil {
		return nil, err
	}
	mine := s.p.Node.Document(Kind, turnName)
	return func(ctx context.Context) error { return s.p.Node.Post(ctx, mine, nil, "") }, nil
}

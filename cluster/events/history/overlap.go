package history

import (
	"bytes"
	"context"
	"iter"

	"github.com/pollux-ha/pollux/audit"
)

// span is a range of sequence numbers, both ends included.
type span struct{ first, last uint64 }

// without removes ranges from others. Both lists ascend.
func without(spans, removed []span) (left []span) {
	for _, s := range spans {
		for _, r := range removed {
			if r.last < s.first || r.first > s.last {
				continue
			}
			if r.first > s.first {
				left = append(left, span{s.first, r.first - 1})
			}
			s.first = r.last + 1
		}
		if s.first <= s.last {
			left = append(left, s)
		}
	}
	return left
}

// overlap is the lines that two logs share, up to a sequence number.
type overlap struct {
	spans   []span
	through uint64
}

// diverged reports whether the last compared lines differ. The hash chain then makes all later ones differ too.
func (o overlap) diverged() bool {
	return o.through > 0 && (len(o.spans) == 0 || o.spans[len(o.spans)-1].last < o.through)
}

// common returns the lines that two copies share. If one can't be read, lines are repeated rather than lost.
func (h *History) common(ctx context.Context, a, b Copy) []span {
	pair := [2]string{a.Name, b.Name}
	h.mu.Lock()
	known := h.shared[pair]
	h.mu.Unlock()
	if known.diverged() {
		return known.spans
	}
	one, other := h.open(a), h.open(b)
	m, _, _ := one.Head(ctx) // 0 if it can't be read
	n, _, _ := other.Head(ctx)
	if known.through == min(m, n) {
		return known.spans
	}
	spans, err := identical(ctx, one, other, min(m, n))
	if err == nil {
		h.mu.Lock()
		h.shared[pair] = overlap{spans, min(m, n)}
		h.mu.Unlock()
	}
	return spans
}

// identical compares two logs line by line. Equal hashes at the end would not show that a line in the middle was
// changed or removed.
func identical(ctx context.Context, a, b *audit.History, through uint64) (spans []span, err error) {
	next, stop := iter.Pull2(b.Raw(ctx, 0))
	defer stop()
	theirs, failed, more := next()
	for line, err := range a.Raw(ctx, 0) {
		if err != nil {
			return spans, err
		}
		seq := seqOf(line)
		for more && failed == nil && seqOf(theirs) < seq {
			theirs, failed, more = next()
		}
		switch last := len(spans) - 1; {
		case !more || failed != nil || seq > through:
			return spans, failed
		case !bytes.Equal(line, theirs):
		case last >= 0 && spans[last].last+1 == seq:
			spans[last].last = seq
		default:
			spans = append(spans, span{seq, seq})
		}
	}
	return spans, nil
}

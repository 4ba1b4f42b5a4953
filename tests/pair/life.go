package pair

// life is the guest from one start from a disk to the next, and what is known of it outside.
type life struct {
	states map[uint64]*guestState
	seen   *guestState // the newest that any client has seen
	seenBy *process
	lost   map[string]bool // hosts that have lost their power since then
}

func newLife() life { return life{states: map[uint64]*guestState{}, lost: map[string]bool{}} }

// least returns the oldest state whose disk a host may start the guest from: all that was seen outside, or after a
// power loss all that was acknowledged to the guest as durable.
func (l *life) least(h *host) *guestState {
	if l.seen == nil {
		return &guestState{} // its first start
	}
	if !l.lost[h.name] || l.seenBy.host != h {
		return l.seen
	}
	least := l.seen.durable
	// What the guest had when it came to this host was made durable first.
	if from := l.seenBy.from.Load(); from != nil && from.serial > least.serial && l.seen.has(from) {
		least = from
	}
	return least
}

// sectors is what the used blocks of a disk hold.
type sectors [usedBlocks][blockBytes / sector]uint32

// may reports whether a block may hold a value if the disk has all that it had in a given state: that state's value, or
// a later one.
func (l *life) may(least *guestState, block int, value uint32) bool {
	if least.maybe(block, value) {
		return true
	}
	for _, m := range l.states {
		if m.serial > least.serial && m.maybe(block, value) && m.has(least) {
			return true
		}
	}
	return false
}

// misses returns a place where a disk holds neither what the guest had in a given state nor anything later; ok means
// that there is none.
func (l *life) misses(least *guestState, found *sectors) (block, at int, ok bool) {
	for block := range found {
		for at, v := range found[block] {
			if !l.may(least, block, v) {
				return block, at, false
			}
		}
	}
	return 0, 0, true
}

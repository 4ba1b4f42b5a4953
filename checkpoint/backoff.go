package checkpoint

// maxBackoff limits the attempts that are skipped after repeated failures.
const maxBackoff = 256

// backoff skips attempts at an optimization that keeps failing: twice as many after each consecutive failure.
type backoff struct{ skip, length int }

// try reports whether to make an attempt. If so, the caller must record its result.
func (b *backoff) try() bool {
	b.skip--
	return b.skip < 0
}

// record returns succeeded.
func (b *backoff) record(succeeded bool) bool {
	if b.length = min(max(1, 2*b.length), maxBackoff); succeeded {
		b.length = 0
	}
	b.skip = b.length
	return succeeded
}

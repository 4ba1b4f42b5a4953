package checkpoint

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

const (
	// stride is the distance between the indexed words of the history. Probing that many consecutive offsets therefore
	// finds a match at any alignment.
	stride = 128
	// minMatch is the shortest match that is used. After one of goodMatch bytes, such as the payload of an Ethernet
	// frame, another is expected to follow.
	minMatch, goodMatch = 64, 1024
	// maxSkip limits the distance between probes, which doubles after each one that fails.
	maxSkip = 8 << 10
	// maxFalseAnchors limits the comparisons of a probe in repetitive data.
	maxFalseAnchors = 4
	// maxPending limits the literal bytes that are not in the history yet, because a match may extend back into them.
	maxPending = 3 * maxSkip

	// An entry of the index has the number of an anchor below anchorBits, and bits of its word's hash above.
	anchorBits = 17
	anchorMask = 1<<anchorBits - 1

	// Each Ethernet frame of at least minBulkFrame bytes enables deduplication for creditFactor times its size, up to
	// maxCredit in all. It would only cost time for a guest that transfers no bulk data.
	minBulkFrame, creditFactor, maxCredit = 1024, 8, 4 * historyBytes
	// minDeduplicated is the size of the smallest payload that is deduplicated.
	minDeduplicated = 2048
)

// matcher is the primary's side of the history.
type matcher struct {
	history
	size    int  // of the ring, which is allocated on first use
	enabled bool // the replica reads deduplicated frames
	credit  int  // bytes
	index   *[1 << anchorBits]uint32
	table   []byte
}

// newMatcher returns a matcher whose history takes an eighth as much memory as the page cache.
func newMatcher(cachePages int) matcher {
	return matcher{size: min(1<<(bits.Len(uint(max(cachePages*PageSize/8, 4*maxPending)))-1), historyBytes)}
}

// reset empties the history for a new stream.
func (m *matcher) reset() { m.enabled, m.credit, m.end, m.filled = false, 0, 0, 0 }

// observe is called for the guest's Ethernet frames, before they and their epoch are sent.
func (m *matcher) observe(frames []Frame) {
	for i := range frames {
		if n := len(frames[i].Data); n >= minBulkFrame && m.enabled {
			m.credit = min(m.credit+creditFactor*n, maxCredit)
		}
	}
}

func (m *matcher) appliesTo(bytes int) bool { return m.credit > 0 && bytes >= minDeduplicated }

func anchorHash(word uint64) (bucket, tag uint32) {
	h := word * 0x9e3779b97f4a7c15
	return uint32(h >> (64 - anchorBits)), uint32(h>>15) &^ anchorMask
}

// remember adds literal bytes to the history and its index.
func (m *matcher) remember(b []byte) {
	index, end, mask := m.index, m.end, len(m.ring)-1
	for at := -end & (stride - 1); at+wordBytes <= len(b); at += stride {
		bucket, tag := anchorHash(wordAt(b, at))
		index[bucket] = tag | uint32((end+at)&mask/stride)
	}
	m.add(b)
}

// deduplicate turns f into a deduplicated frame, in place. Received frames are new to the stream, and are not searched.
func (m *matcher) deduplicate(f *LaneFrame) {
	if m.ring == nil {
		m.ring, m.index = make([]byte, m.size), new([1 << anchorBits]uint32)
	}
	m.credit, m.table = m.credit-len(f.payload), m.table[:0]
	if f.kind == kindReceived {
		m.remember(f.payload)
	} else {
		f.payload = m.removeMatches(f.payload)
	}
	b := binary.LittleEndian.AppendUint32(append(f.payload, m.table...), uint32(len(m.table)/matchBytes))
	f.kind, f.payload = kindDeduplicated, append(append(b, byte(f.kind)), f.sum[:]...)
}

// match is a range of a payload that the ring has too. Its length is 0 if there is none.
type match struct {
	start, length int
	source        int // offset in the ring
}

// removeMatches lists the matches of data in m.table, and returns the other bytes, which it moves to the start of data.
func (m *matcher) removeMatches(data []byte) (literals []byte) {
	le := binary.LittleEndian
	literals = data[:0]
	run, pending := 0, 0 // offsets of the current literal bytes, and of the first one that is not in the history
	var found match
	for at, skip := 0, 0; at+minMatch <= len(data); {
		if at-pending > 2*maxSkip {
			m.remember(data[pending : at-maxSkip])
			pending = at - maxSkip
		}
		if found.length > 0 {
			found = m.resume(data[pending:], found.source+found.length)
		}
		if found.length == 0 {
			found = m.probe(data[pending:], at-pending)
		}
		if found.length == 0 {
			at, skip = at+stride+skip, min(2*skip+stride, maxSkip)
			continue
		}
		start := pending + found.start
		m.remember(data[pending:start])
		m.table = le.AppendUint32(le.AppendUint32(le.AppendUint32(m.table, uint32(start-run)), uint32(found.length)), uint32(m.distance(found.source)))
		literals = append(literals, data[run:start]...)
		if at = start + found.length; found.length >= goodMatch {
			skip = 0
		}
		run, pending = at, at
	}
	if m.remember(data[pending:]); run == 0 {
		return data
	}
	return append(literals, data[run:]...)
}

func (m *matcher) distance(source int) int { return (m.end - source) & (len(m.ring) - 1) }

// resume continues a match that the header of a page entry has interrupted, in data, in the ring or in both.
func (m *matcher) resume(data []byte, source int) match {
	for _, gap := range [...]struct{ data, ring int }{{pageHeader, 0}, {0, pageHeader}, {pageHeader, pageHeader}} {
		if anchor := source + gap.ring; anchor+wordBytes <= len(m.ring) && wordAt(data, gap.data) == wordAt(m.ring, anchor) {
			return m.extend(data, gap.data, anchor)
		}
	}
	return match{}
}

// probe looks for a match that includes one of the stride offsets from the given one.
func (m *matcher) probe(data []byte, at int) (found match) {
	last := min(at+stride, len(data)-wordBytes)
	for tries := 0; tries < maxFalseAnchors && found.length == 0; at, tries = at+1, tries+1 {
		var anchor int
		if at, anchor = m.nextAnchor(data, at, last); at >= last {
			break
		}
		found = m.extend(data, at, anchor)
	}
	return found
}

// extend returns the match around an offset of data and one of the ring, if it is long enough.
func (m *matcher) extend(data []byte, at, anchor int) match {
	reach := min(m.filled, len(m.ring)-maxPending) // the pending bytes will overwrite the oldest ones
	distance := m.distance(anchor)
	if distance > reach {
		return match{}
	}
	after := commonPrefix(data[at:], m.ring[anchor:min(anchor+distance, len(m.ring))])
	before := commonSuffix(data[:at], m.ring[max(anchor-(reach-distance), 0):anchor])
	if before+after < minMatch {
		return match{}
	}
	return match{start: at - before, length: before + after, source: anchor - before}
}

// nextAnchor returns the first offset in [at, last) whose word is in the index, and that word's offset in the ring.
func (m *matcher) nextAnchor(data []byte, at, last int) (offset, anchor int) {
	for index := m.index; at < last; at++ {
		bucket, tag := anchorHash(wordAt(data, at))
		if entry := index[bucket] ^ tag; entry <= anchorMask {
			return at, int(entry) * stride
		}
	}
	return at, 0
}

// commonPrefix returns the length of the common prefix. The vector code of bytes.Equal compares most of it.
func commonPrefix(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for _, step := range [...]int{1024, 128} {
		for n+step <= limit && bytes.Equal(a[n:n+step], b[n:n+step]) {
			n += step
		}
	}
	for ; n+wordBytes <= limit; n += wordBytes {
		if x := wordAt(a, n) ^ wordAt(b, n); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}

// commonSuffix returns the length of the common suffix, which is usually less than a stride.
func commonSuffix(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for ; n+wordBytes <= limit; n += wordBytes {
		if x := wordAt(a, len(a)-n-wordBytes) ^ wordAt(b, len(b)-n-wordBytes); x != 0 {
			return n + bits.LeadingZeros64(x)/8
		}
	}
	for n < limit && a[len(a)-n-1] == b[len(b)-n-1] {
		n++
	}
	return n
}

func wordAt(b []byte, at int) uint64 {
	return binary.LittleEndian.Uint64(b[at : at+wordBytes : at+wordBytes])
}

package memory

// Segment is one guest buffer in a driver's scatter-gather list.
type Segment struct {
	Addr uint64
	Len  uint32
}

// Gather fills p from the segments, starting at byte offset off, and returns the number of bytes copied.
func (r *RAM) Gather(from []Segment, off uint64, p []byte) int { return r.move(from, off, p, false) }

// Scatter writes p to the segments, starting at byte offset off, and returns the number of bytes copied.
func (r *RAM) Scatter(to []Segment, off uint64, p []byte) int { return r.move(to, off, p, true) }

// move stops at a segment that is outside RAM or damaged.
func (r *RAM) move(segments []Segment, off uint64, p []byte, write bool) (done int) {
	for _, s := range segments {
		if off >= uint64(s.Len) {
			off -= uint64(s.Len)
			continue
		}
		if done == len(p) {
			break
		}
		part := p[done : done+int(min(uint64(s.Len)-off, uint64(len(p)-done)))]
		var err error
		if write {
			err = r.Write(s.Addr+off, part)
		} else {
			err = r.Read(s.Addr+off, part)
		}
		if err != nil {
			break
		}
		done, off = done+len(part), 0
	}
	return done
}

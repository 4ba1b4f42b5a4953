package primaryfsm

import "fmt"

// unreadable has a read of the guest's fail. It remembers from which epoch on a copy is the right one.
func (w *world) unreadable() error {
	if !w.running || w.outcome != 0 {
		return nil
	}
	w.lastRead++
	ev := ReadFailed{Read: w.lastRead, Written: w.dirty && w.maybe(2)}
	w.reads[ev.Read] = w.capturedN
	if ev.Written {
		w.reads[ev.Read]++
	}
	return w.step(ev)
}

// copyBlocks lets the replica answer the oldest question about its disk, as copyPage does.
func (w *world) copyBlocks() {
	if !w.wire || len(w.questions) == 0 {
		return
	}
	f := w.questions[0]
	for _, e := range w.toReplica {
		if e <= f.Epoch {
			return
		}
	}
	if f.Epoch > w.capturedN {
		return // the driver has not sent it yet
	}
	w.questions = w.questions[1:]
	w.toPrimary = append(w.toPrimary, BlocksCopied{Stream: f.Stream, Read: f.Read, Epoch: w.r.holds, Good: w.r.complete && !w.maybe(10)})
	if w.maybe(8) {
		w.toPrimary = append(w.toPrimary, w.toPrimary[len(w.toPrimary)-1])
	}
}

// served checks a read that ends with the replica's copy.
func (w *world) served(read uint64, ev Event) error {
	c, ok := ev.(BlocksCopied)
	if since, open := w.reads[read]; !ok || !open || c.Read != read || !c.Good || c.Epoch < since {
		return fmt.Errorf("read %d, of epoch %d, is served with %+v", read, since, ev)
	}
	delete(w.reads, read)
	w.repaired++
	return nil
}

// unserved checks a read that the guest learns has failed, or its host's fault is.
func (w *world) unserved(read uint64, ev Event) error {
	if _, open := w.reads[read]; !open {
		return fmt.Errorf("read %d fails twice", read)
	}
	delete(w.reads, read)
	if c, answered := ev.(BlocksCopied); !w.c.entitled().IsZero() && (!answered || c.Read != read) {
		return fmt.Errorf("read %d fails with %+v, while %v may hold a copy", read, ev, w.c.entitled())
	}
	return nil
}

package pair

import "time"

// handsOver switches the guest over, and counts it where the new primary needs no connection but the one that the old one has made for it.
func (w *world) handsOver() {
	calls := func() uint64 {
		w.net.mu.Lock()
		defer w.net.mu.Unlock()
		return w.net.made
	}
	before, from := calls(), w.assignment().Primary
	w.process(from).switchover()
	for end := time.Now().Add(recoveryTimeout); time.Now().Before(end) && w.assignment().Primary == from; {
		w.sleep(time.Millisecond)
	}
	w.respite()
	w.sleep(silence)
	if calls() == before+1 {
		w.count("switchovers over one connection")
	}
}

package pair

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"maps"
	"path"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// next returns the state after m, for the caller to complete.
func (w *world) next(m *guestState) *guestState {
	n := *m
	n.id, n.serial, n.prev = w.last.Add(1), m.serial+1, m
	n.flight = append([]write(nil), m.flight...)
	return &n
}

func (w *world) keep(m *guestState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.states[m.id] = m
}

// loads returns the guest state that a process loads, or nil if it has none to resume from. A process that had to wait
// for its disks may be so late that the guest has booted elsewhere meanwhile. It is superseded then, and only its
// output is checked.
func (w *world) loads(p *process, id uint64) *guestState {
	beaten := w.assignment().Primary != p.processID
	w.mu.Lock()
	defer w.mu.Unlock()
	if m := w.former[id]; m != nil && beaten {
		w.counts["loaded in a later life"]++
		return m
	}
	return w.states[id]
}

// endLife prepares for the guest's next life; the mutex is held.
func (w *world) endLife() {
	maps.Copy(w.former, w.states)
	w.life, w.unheard = newLife(), nil
}

// checkOutput checks what an outside observer would: only one guest sends output, and never contradicts it.
func (w *world) checkOutput(p *process, frame []byte) {
	if at := p.unasked.Load(); at != 0 && at < int64(w.now()) {
		w.violation("voice", "%v stood still for longer than its replica waits, and lets something out without having asked", p)
	}
	w.checkMarker(p)
	if !isReply(frame) {
		w.count("announcements")
		return
	}
	id := binary.LittleEndian.Uint64(frame)
	if !bytes.Equal(frame, replyFrame(id)) {
		w.violation("voice", "%v sends a frame that the guest has not sent", p)
	}
	w.mu.Lock()
	f, seen := w.states[id], w.seen
	w.counts["frames"]++
	good := f != nil && (seen == nil || f.has(seen))
	late := !good && f != nil && seen.has(f)
	if f == nil && w.restart.allowsLate(p, id) {
		for i, l := range w.unheard {
			if m := l.states[id]; m != nil && m.has(l.seen) {
				w.unheard[i].seen, w.unheard[i].seenBy = m, p
			}
		}
		w.mu.Unlock()
		return
	}
	w.unheard = nil
	if good {
		w.seen, w.seenBy = f, p
		clear(w.lost)
	}
	w.mu.Unlock()
	switch {
	case f == nil:
		w.violation("voice", "%v releases the guest's output from an earlier life", p)
	case !good && !late:
		w.violation("voice", "%v releases the guest's output of step %d; clients have seen step %d of another life", p, f.serial, seen.serial)
	}
}

// checkMarker checks, once per period as primary, whether the disk's marker would survive a power loss now that output is
// released.
func (w *world) checkMarker(p *process) {
	a, _ := p.roles.Applied()
	if a.Primary != p.processID || a.PrimaryTerm == 0 || p.marked.Swap(uint64(a.PrimaryTerm)) == uint64(a.PrimaryTerm) {
		return
	}
	var m diskstate.Marker
	b := p.disks.Survivor(shim.Nothing).File(path.Join("guests", guestName, "disk0.raw"+diskstate.Suffix))
	if json.Unmarshal(b, &m) != nil || m.State != diskstate.Current || m.Term < a.PrimaryTerm {
		if p.dead() {
			return
		}
		w.violation("mark", "%v is the primary since term %d and lets something out, and the durable marker of its disk is %q of term %d", p, uint64(a.PrimaryTerm), string(m.State), uint64(m.Term))
	}
}

// goesOn checks a failover or switchover: everything that was seen outside has to be in the image. A process that was
// slow to load it may have been superseded meanwhile. It runs until it learns that, and only its output is checked.
func (w *world) goesOn(p *process, now *guestState) {
	w.trace("%v goes on from step %d", p, now.serial)
	w.mu.Lock()
	seen := w.seen
	w.counts["takeovers"]++
	w.mu.Unlock()
	p.from.Store(now)
	if seen == nil || now.has(seen) {
		return
	}
	if a := w.assignment(); a.Primary != p.processID {
		w.count("beaten before they went on")
		return
	}
	w.violation("output commit", "%v resumes from step %d; clients have seen step %d", p, now.serial, seen.serial)
}

// boots checks a cold start: the disk holds what the guest had in its last life, unless an operator has forced a start
// from another copy. Until the guest's first output after such a start or a restart on a mirror, the copy from the
// previous life is still the current one.
func (w *world) boots(p *process, now *guestState, found *sectors) {
	w.trace("%v boots the guest", p)
	applied, _ := p.roles.Applied()
	restarts := !p.cold || applied.Restarts() // a process that once started cold may have become the mirror
	w.mu.Lock()
	w.counts["cold starts"]++
	w.checkRestart(p, restarts, found)
	last, before := w.life, w.unheard
	now.id = w.last.Add(1)
	now.durable = now
	w.endLife()
	w.states[now.id] = now
	w.seen, w.seenBy = now, p
	forced := w.rewound == p.processID
	if forced || restarts {
		w.unheard = append(before, last)
	}
	w.mu.Unlock()
	if forced {
		return
	}
	least := last.least(p.host)
	block, at, ok := last.misses(least, found)
	if ok {
		return
	}
	for _, l := range before {
		if _, _, ok := l.misses(l.least(p.host), found); ok {
			w.count("back to the state before a forced start")
			return
		}
	}
	w.violation("disk", "%v boots from a disk whose block %d holds %d in sector %d; it held %d at step %d, and that was acknowledged", p, block, found[block][at], at, least.disk[block], least.serial)
}

// checkDisk checks what a host's disk holds when a process has opened it and replayed its journal. Unless it is marked
// as being overwritten, it is like a physical disk after a power loss: all that the guest knew to be durable when it
// wrote the newest block is there, or something later.
func (w *world) checkDisk(p *process, m diskstate.Marker) {
	if m.State == diskstate.None || m.State == diskstate.Inconsistent {
		return
	}
	var found [usedBlocks]uint32
	b := make([]byte, blockBytes)
	newest := uint32(0)
	for i := range found {
		if _, err := p.m.disk.ReadAt(b, blockAt(i)); err != nil {
			return
		}
		v, whole := blockValue(b)
		if !whole {
			return // in the middle of a write: a cold start checks it sector by sector
		}
		found[i], newest = v, max(newest, v)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.states[uint64(newest)]
	if last == nil {
		return // of an earlier life, or empty
	}
	w.counts["disks checked"]++
	least := last.durable
	for i, v := range found {
		if !w.may(least, i, v) {
			go w.violation("mark", "the disk of %s is marked %q, and its block %d holds %d; the newest block is of step %d, and then %d was durable", p.host.name, string(m.State), i, v, last.serial, least.disk[i])
			return
		}
	}
}

func (w *world) losesPower(h *host) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost[h.name] = true
	for _, l := range w.unheard {
		l.lost[h.name] = true
	}
	w.counts["losses of power"]++
}

// decided checks what Raft has decided.
func (w *world) decided(c raftstate.Command, before, after raftstate.Assignment) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.Kind == raftstate.Start && after.Rewound == after.Term {
		w.rewound = c.By
	}
	if after.Primary != before.Primary {
		w.mayBoot[after.Primary] = c.Kind == raftstate.Start || before.Mirrored && c.Kind != raftstate.Switchover
	}
	switch {
	case c.Kind == raftstate.Create: // another guest, and nothing is known of it
		w.endLife()
	case c.Kind != raftstate.Delete && after.Term != before.Term && after.Term <= w.highest:
		go w.violation("terms", "%s gives the guest term %d, and there has been term %d", string(c.Kind), uint64(after.Term), uint64(w.highest))
	}
	w.highest = max(w.highest, after.Term)
}

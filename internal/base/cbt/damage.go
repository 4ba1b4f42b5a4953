package cbt

import (
	"fmt"
	"slices"
	"time"
)

// Kind says what is wrong with a range. The values are stored, and sent to the other host.
type Kind uint8

// The kinds of Damage.
const (
	Corrupt    Kind = iota + 1 // the block contradicts its checksum
	Conflict                   // the copies differ, and no checksum contradicts either
	Unreadable                 // a resync had to leave the range out
	Lost                       // this copy was made from one that was Corrupt or Unreadable
)

func (k Kind) String() string {
	return map[Kind]string{Corrupt: "corrupt", Conflict: "conflict", Unreadable: "unreadable", Lost: "lost"}[k]
}

// Damage is a range of at most BlockBytes that could not be repaired.
type Damage struct {
	Offset, Bytes int64
	Kind          Kind
	// Own is the XXH3-64 that the range had when it was found. Other is the other copy's in a Conflict.
	Own, Other uint64
}

// Overlaps reports whether d touches a range.
func (d Damage) Overlaps(offset, n int64) bool {
	return d.Offset < offset+n && offset < d.Offset+d.Bytes
}

func (d Damage) sameEntry(o Damage) bool { return o.Offset == d.Offset && o.Kind == d.Kind }

func (d Damage) String() string {
	return fmt.Sprintf("%d bytes at offset %d: %v", d.Bytes, d.Offset, d.Kind)
}

// MaxDamage is how many ranges of a disk are listed.
const MaxDamage = 64

// scrubState is stored behind the header.
type scrubState struct {
	Position Position
	Damage   [MaxDamage]Damage
}

// Position is where the scrub of a disk continues.
type Position struct {
	Offset int64
	Time   int64 // Unix time in ns at which it got there
}

// Position returns what Advance was told last, by this process or an earlier one.
func (t *Tracker) Position() Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.position
}

// Advance notes the scrub's progress, and stores it once a minute. Reaching the end counts as a full comparison.
func (t *Tracker) Advance(offset int64, end bool) {
	t.io.Lock()
	defer t.io.Unlock()
	now := time.Now()
	t.mu.Lock()
	due := t.position.Time/int64(time.Minute) != now.UnixNano()/int64(time.Minute)
	t.position = Position{offset, now.UnixNano()}
	t.mu.Unlock()
	if end {
		t.header.Compared = now.Unix()
	}
	if due {
		t.writeScrubState()
	}
}

// Damage lists the damaged ranges. It does no I/O.
func (t *Tracker) Damage() []Damage {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.damage)
}

// AddDamage lists a range until it is overwritten or removed. It returns false if it was listed, or the list is full.
func (t *Tracker) AddDamage(d Damage) (added bool) {
	t.editDamage(func() {
		if i := slices.IndexFunc(t.damage, d.sameEntry); i >= 0 {
			t.damage[i] = d
		} else if added = len(t.damage) < MaxDamage; added {
			t.damage = append(t.damage, d)
		}
	})
	return added
}

// RemoveDamage takes a range off the list.
func (t *Tracker) RemoveDamage(d Damage) {
	t.editDamage(func() { t.damage = slices.DeleteFunc(t.damage, d.sameEntry) })
}

func (t *Tracker) editDamage(edit func()) {
	t.io.Lock()
	defer t.io.Unlock()
	t.mu.Lock()
	edit()
	t.mu.Unlock()
	t.writeScrubState()
}

// writeScrubState needs t.io. It does not sync: the other host has the position and the damage too.
func (t *Tracker) writeScrubState() {
	t.mu.Lock()
	state := scrubState{Position: t.position}
	copy(state.Damage[:], t.damage)
	t.mu.Unlock()
	if t.active.Load() {
		_ = t.file.writeRecord(&state, scrubStateAt)
	}
}

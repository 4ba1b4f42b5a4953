package cbt

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

// Kind is the type of damage in a range. The values are stored, and sent to the other host.
type Kind uint8

// The kinds of Damage.
const (
	Corrupt    Kind = iota + 1 // the block does not match its checksum
	Conflict                   // the copies differ, and no checksum shows which is wrong
	Unreadable                 // a resync had to skip the range
	Lost                       // this copy was made from a Corrupt or Unreadable one, or was Corrupt and has no checksum any more
)

func (k Kind) String() string {
	return map[Kind]string{Corrupt: "corrupt", Conflict: "conflict", Unreadable: "unreadable", Lost: "lost"}[k]
}

// Damage is a range of at most BlockBytes that could not be repaired.
type Damage struct {
	Offset, Bytes int64
	Kind          Kind
	// Own is the XXH3-64 that the range had when it was found. Other is the other copy's in a Conflict.
	// For Lost, Other has a bit for each of the range's parts that is good again.
	Own, Other uint64
}

// valid is false for the unused entries of a stored list.
func (d Damage) valid() bool { return d.Bytes > 0 && d.Bytes <= BlockBytes }

// Overlaps reports whether d touches a range.
func (d Damage) Overlaps(offset, n int64) bool {
	return d.Offset < offset+n && offset < d.Offset+d.Bytes
}

// A Lost range is tracked in parts, because guests write less than a block at a time.
const (
	partBytes = BlockBytes / 64
	allParts  = ^uint64(0)
)

// Overwritten reports whether no part of a Lost range is left.
func (d Damage) Overwritten() bool {
	return d.Kind == Lost && d.Other|allParts<<((d.Bytes+partBytes-1)/partBytes) == allParts
}

// DifferingParts compares two versions of a range. A missing version differs nowhere.
func DifferingParts(a, b []byte) (parts uint64) {
	for at, n := 0, min(len(a), len(b)); at < n; at += partBytes {
		if end := min(at+partBytes, n); !bytes.Equal(a[at:end], b[at:end]) {
			parts |= 1 << (at / partBytes)
		}
	}
	return parts
}

// overwriteDamage records a write. The caller holds t.mu.
func (t *Tracker) overwriteDamage(offset, n int64) {
	for i, d := range t.damage {
		if d.Kind == Lost && d.Overlaps(offset, n) {
			first, end := max(offset-d.Offset, 0)/partBytes, (offset+n-d.Offset+partBytes-1)/partBytes
			t.damage[i].Other |= (allParts << first) &^ (allParts << end)
		}
	}
	t.damage = slices.DeleteFunc(t.damage, func(d Damage) bool { return d.Overwritten() || offset <= d.Offset && d.Offset+d.Bytes <= offset+n })
}

// loseChecksums keeps Corrupt blocks in [first, end) listed, although their next checksum will match. The caller holds
// t.mu.
func (t *Tracker) loseChecksums(first, end int64) {
	for i, d := range t.damage {
		if block := d.Offset / BlockBytes; d.Kind == Corrupt && first <= block && block < end {
			t.damage[i].Kind = Lost
		}
	}
}

func (d Damage) sameEntry(o Damage) bool { return o.Offset == d.Offset && o.Kind == d.Kind }

func (d Damage) String() string {
	return fmt.Sprintf("%d bytes at offset %d: %v", d.Bytes, d.Offset, d.Kind)
}

// ReplacedFile, in a guest's directory, has the blocks that repairs have overwritten.
const ReplacedFile = "replaced.tar"

// MaxDamage is how many ranges of a disk are listed.
const MaxDamage = 64

// scrubState is stored after the header.
type scrubState struct {
	Position Position
	Damage   [MaxDamage]Damage
}

// Position is where the scrub of a disk continues.
type Position struct {
	Offset int64
	Time   int64 // when the scrub reached Offset, in Unix ns
}

// Position returns the last position passed to Advance, by this process or an earlier one.
func (t *Tracker) Position() Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.position
}

// Advance records the scrub's progress, and stores it once a minute. Reaching the end counts as a full comparison.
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
		if d.Kind == Corrupt && t.stale.Has(d.Offset/BlockBytes) {
			d.Kind = Lost
		}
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

// writeScrubState does not sync, because the other host has the position and the damage too. The caller holds t.io.
func (t *Tracker) writeScrubState() {
	t.mu.Lock()
	state := scrubState{Position: t.position}
	copy(state.Damage[:], t.damage)
	t.mu.Unlock()
	if t.active.Load() {
		_ = t.file.writeRecord(&state, scrubStateAt)
	}
}

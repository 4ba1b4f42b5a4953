package raftstate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
)

// SnapshotVersion is the version of the snapshot format. Restore rejects any other.
const SnapshotVersion = 1

// MaxCommandBytes bounds one encoded command.
const MaxCommandBytes = 256 << 10

var (
	// ErrSnapshot means that a snapshot can't be restored.
	ErrSnapshot = errors.New("Raft state snapshot")
	// ErrCommand means that a log entry is not a valid command.
	ErrCommand = errors.New("Raft state command")
)

type snapshot struct {
	Version int            `json:"version"`
	Index   uint64         `json:"index"`
	Floor   Term           `json:"floor"`
	Guests  []*guestRecord `json:"guests"` // sorted by name
	Lives   []outcome      `json:"lives,omitempty"`
	Out     []Quarantine   `json:"out,omitempty"`
	Deleted []*Assignment  `json:"deleted,omitempty"`
}

// Snapshot encodes the state. Equal states give equal bytes.
func (s *State) Snapshot() ([]byte, error) {
	snap := snapshot{Version: SnapshotVersion, Index: s.index, Floor: s.floor, Lives: s.recent, Out: s.quarantines, Deleted: s.deleted, Guests: []*guestRecord{}}
	for _, a := range s.Guests() {
		snap.Guests = append(snap.Guests, s.guests[a.Guest])
	}
	b, err := json.Marshal(snap)
	if err != nil {
		return nil, fmt.Errorf("%w: encode: %w", ErrSnapshot, err)
	}
	return b, nil
}

// Restore decodes a snapshot. It accepts only what Snapshot could have written.
func Restore(b []byte) (*State, error) {
	var snap snapshot
	if err := decodeStrict(b, &snap); err != nil {
		// A newer format may have unknown fields. In that case, report its version.
		var v struct {
			Version int `json:"version"`
		}
		if json.Unmarshal(b, &v) == nil && v.Version != SnapshotVersion {
			return nil, fmt.Errorf("%w: it has version %d, this binary reads %d", ErrSnapshot, v.Version, SnapshotVersion)
		}
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	if snap.Version != SnapshotVersion {
		return nil, fmt.Errorf("%w: it has version %d, this binary reads %d", ErrSnapshot, snap.Version, SnapshotVersion)
	}
	if len(snap.Lives) > maxGlobalOutcomes {
		return nil, fmt.Errorf("%w: it remembers %d lives, at most %d are kept", ErrSnapshot, len(snap.Lives), maxGlobalOutcomes)
	}
	if len(snap.Deleted) > maxDeleted || slices.Contains(snap.Deleted, nil) {
		return nil, fmt.Errorf("%w: its list of deleted guests is too long, or has a gap", ErrSnapshot)
	}
	if err := checkQuarantines(snap.Out); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	s := &State{index: snap.Index, floor: snap.Floor, guests: make(map[string]*guestRecord, len(snap.Guests)), recent: snap.Lives, quarantines: snap.Out, deleted: snap.Deleted}
	for i, g := range snap.Guests {
		if g == nil {
			return nil, fmt.Errorf("%w: guest %d is missing", ErrSnapshot, i)
		}
		name := g.Assignment.Guest
		if _, twice := s.guests[name]; twice {
			return nil, fmt.Errorf("%w: guest %q is in it twice", ErrSnapshot, name)
		}
		if err := g.Assignment.Check(); err != nil {
			return nil, fmt.Errorf("%w: guest %q: %w", ErrSnapshot, name, err)
		}
		if len(g.Recent) > maxGuestOutcomes {
			return nil, fmt.Errorf("%w: guest %q remembers %d commands, at most %d are kept", ErrSnapshot, name, len(g.Recent), maxGuestOutcomes)
		}
		s.guests[name] = g
	}
	return s, nil
}

// Check returns an error for the first invariant that the assignment violates.
func (a Assignment) Check() error {
	if !ValidGuestName(a.Guest) {
		return fmt.Errorf("%q is no guest's name", a.Guest)
	}
	if err := a.Spec.check(); err != nil {
		return err
	}
	if !a.Desired.valid() {
		return fmt.Errorf("desired %q", a.Desired)
	}
	has := func(p ProcessID) bool { return p.Host != "" && p.Incarnation != 0 }
	switch a.Mode {
	case Stopped:
		if !a.Replica.IsZero() || len(a.Gone) > 0 {
			return errors.New("stopped, yet with a replica or processes that are gone")
		}
	case Solo:
		if !has(a.Primary) || !a.Replica.IsZero() {
			return fmt.Errorf("solo with primary %v and replica %v", a.Primary, a.Replica)
		}
	case Protected:
		if !has(a.Primary) || !has(a.Replica) || a.Primary.Host == a.Replica.Host {
			return fmt.Errorf("protected with primary %v and replica %v", a.Primary, a.Replica)
		}
	default:
		return fmt.Errorf("mode %q", a.Mode)
	}
	if a.Mirrored && a.Mode != Protected || a.Restarted > a.PrimaryTerm {
		return fmt.Errorf("%s since term %d, yet mirrored or restarted later", a.Mode, a.PrimaryTerm)
	}
	if a.Term == 0 && (a.Mode != Stopped || !a.Primary.IsZero()) {
		return errors.New("term 0, yet it was started")
	}
	if a.Term > 1<<62 {
		return fmt.Errorf("term %d leaves no room for later ones", a.Term)
	}
	needed := []string{a.Replica.Host, a.CurrentDisk.Host}
	if a.Mode != Stopped { // a stopped guest's last primary may have left the host list
		needed = append(needed, a.Primary.Host)
	}
	for _, h := range needed {
		if h != "" && !slices.Contains(a.Spec.Hosts, h) {
			return fmt.Errorf("%s is not among the guest's hosts %v", h, a.Spec.Hosts)
		}
	}
	if a.CurrentDisk.Host == "" {
		return errors.New("no host has the current disk")
	}
	if a.PrimaryTerm > a.Term || a.CurrentDisk.Term > a.Term || a.BaseTerm > a.Term {
		return fmt.Errorf("primary since term %d, current disk of term %d, base of term %d at term %d", a.PrimaryTerm, a.CurrentDisk.Term, a.BaseTerm, a.Term)
	}
	for i, p := range a.Gone {
		if (p != a.Primary && p != a.Replica) || p.IsZero() || slices.Contains(a.Gone[:i], p) {
			return fmt.Errorf("%v is recorded as gone", p)
		}
	}
	for i, c := range a.Unproven {
		if !has(c.ProcessID) || c.Term > a.Term || !slices.Contains(a.Spec.Hosts, c.ProcessID.Host) {
			return fmt.Errorf("claim of %v in term %d", c.ProcessID, c.Term)
		}
		for _, d := range a.Unproven[:i] {
			if d.ProcessID.Host == c.ProcessID.Host || d.Term >= c.Term {
				return errors.New("claims out of order")
			}
		}
	}
	if c := a.CleanStop; c != (CleanStop{}) && (a.Mode != Stopped || c.Term != a.Term || !slices.Contains(a.Spec.Hosts, c.Replica.Host)) {
		return fmt.Errorf("%s at term %d on %v, yet with a clean stop of term %d on %v", a.Mode, a.Term, a.Spec.Hosts, c.Term, c.Replica)
	}
	if a.CopyTerms > a.Term || a.CopyTerms != 0 && a.Mode != Stopped {
		return fmt.Errorf("%s at term %d, yet with %d terms of copies", a.Mode, a.Term, a.CopyTerms)
	}
	return a.checkSuspension()
}

// EncodeCommand encodes a command as a log entry.
func EncodeCommand(cmd Command) ([]byte, error) {
	b, err := json.Marshal(cmd)
	if err != nil {
		return nil, fmt.Errorf("%w: encode: %w", ErrCommand, err)
	}
	if len(b) > MaxCommandBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d are possible", ErrCommand, len(b), MaxCommandBytes)
	}
	return b, nil
}

// DecodeCommand decodes a log entry. An unknown field is an error, because a voter must not partially apply a command
// from a newer version.
func DecodeCommand(b []byte) (Command, error) {
	if len(b) > MaxCommandBytes {
		return Command{}, fmt.Errorf("%w: %d bytes, at most %d are possible", ErrCommand, len(b), MaxCommandBytes)
	}
	var cmd Command
	if err := decodeStrict(b, &cmd); err != nil {
		return Command{}, fmt.Errorf("%w: %w", ErrCommand, err)
	}
	return cmd, nil
}

func decodeStrict(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("something follows its end")
	}
	return nil
}

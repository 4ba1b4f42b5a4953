// Package diskstate reads and writes the marker file next to each disk copy. The file records whether the copy may be
// the current one, and the term and epoch that its last primary made durable before releasing any output. Updates are
// atomic and durable. A marker can only forbid a start from the disk; permission comes from Raft.
package diskstate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// State is the known state of a disk copy.
type State string

const (
	// None means that no marker was ever written: Pollux has not used the disk.
	None State = ""
	// Current means that the host ran the guest from the copy as of the marker, and knows of no later primary.
	Current State = "current"
	// Outdated means that the copy is consistent as of some epoch, but the guest continued elsewhere.
	Outdated State = "outdated"
	// Inconsistent means that a sync has started to overwrite the copy and has not finished.
	Inconsistent State = "inconsistent"
)

// Suffix is appended to a disk's path to form the path of its marker file.
const Suffix = ".mark"

const format = 1

// Marker is the content of a disk copy's marker file.
type Marker struct {
	Format int    `json:"format"`
	Guest  string `json:"guest"`
	State  State  `json:"state"`
	// Term and Epoch are the durable marker: in this term, the host continued from this epoch as the guest's primary.
	// They are kept when the copy becomes outdated.
	Term  raftstate.Term  `json:"term"`
	Epoch raftstate.Epoch `json:"epoch"`
	// Since is the term in which the copy became outdated or the sync started.
	Since raftstate.Term `json:"since,omitempty"`
	// Device identifies the block device that holds the copy (blockdev.Device.ID). It is empty for a file.
	Device string `json:"device,omitempty"`
	// Plug is the Plug of the disk's raftstate.Place if the copy was created while the guest was running. In that case
	// the term cannot distinguish it from the copy of an earlier disk.
	Plug uint32 `json:"plug,omitempty"`
	// Undo is the ID of the undo log that holds the previous state of an inconsistent copy. Releases that write without
	// the log drop this field.
	Undo uint64 `json:"undo,omitempty"`
	// Replaced is true if the file is not the one that the marker was written for: it did not have the recorded
	// generation.
	Replaced bool `json:"replaced,omitempty"`
}

// Errors of this package.
var (
	// ErrDamaged means that a marker cannot be read. Its disk counts as inconsistent.
	ErrDamaged = errors.New("disk marker is damaged")
	// ErrForbidden means that a guest must not start from a disk copy unless an operator accepts the loss.
	ErrForbidden = errors.New("disk copy is not known to be current")
)

// Path returns the path of a disk's marker file.
func Path(disk string) string { return disk + Suffix }

// Read returns a disk's marker. A disk without one has the state None. A damaged mark is returned as Inconsistent
// together with ErrDamaged, and so forbids a start. After any other error the disk's state is unknown.
func Read(disk string) (Marker, error) {
	b, _, err := hostfile.ReadSmall(Path(disk))
	if errors.Is(err, fs.ErrNotExist) {
		return Marker{}, nil
	}
	bad := Marker{State: Inconsistent}
	if err != nil && !errors.Is(err, unix.EIO) && !errors.Is(err, hostfile.ErrNoFile) {
		// The process may be out of file descriptors or memory, for example. That must not count as damage, because a
		// damaged disk's journal is discarded.
		return bad, fmt.Errorf("read the disk marker: %w", err)
	}
	if err != nil {
		return bad, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	var m Marker
	if err := json.Unmarshal(b, &m); err != nil {
		return bad, fmt.Errorf("%w: %s: %w", ErrDamaged, Path(disk), err)
	}
	if m.Format != format {
		return bad, fmt.Errorf("%w: %s has format %d, this binary reads %d", ErrDamaged, Path(disk), m.Format, format)
	}
	switch m.State {
	case Current, Outdated, Inconsistent:
		return m, nil
	}
	return bad, fmt.Errorf("%w: %s has the unknown state %q", ErrDamaged, Path(disk), m.State)
}

// Write replaces a disk's marker atomically and durably: once it returns, the marker survives a power loss.
func Write(disk string, m Marker) error {
	m.Format = format
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the disk marker of %s: %w", disk, err)
	}
	if err := durable.Rewrite(Path(disk), append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("write the disk marker of %s: %w", disk, err)
	}
	return nil
}

// MayStart returns an error if a guest must not start from a disk with this mark. accepted is the worst state that an
// operator has explicitly accepted; Current accepts no loss.
func (m Marker) MayStart(accepted State) error {
	switch {
	case m.State == None, m.State == Current:
		return nil
	case m.State == Outdated && (accepted == Outdated || accepted == Inconsistent):
		return nil
	case m.State == Inconsistent && accepted == Inconsistent:
		return nil
	}
	return fmt.Errorf("%w: it is %s since term %d (its own marker: term %d, epoch %d); starting from it requires --accept-loss",
		ErrForbidden, m.State, m.Since, m.Term, m.Epoch)
}

// Worst returns the most restrictive of the markers of a guest's disks.
func Worst(marks []Marker) Marker {
	rank := map[State]int{Current: 1, Outdated: 2, Inconsistent: 3}
	var worst Marker
	for _, m := range marks {
		switch {
		case rank[m.State] > rank[worst.State]:
			worst = m
		case m.State == worst.State && m.Term < worst.Term:
			worst = m
		}
	}
	return worst
}

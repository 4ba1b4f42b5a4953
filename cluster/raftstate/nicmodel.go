package raftstate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// NICModel is the kind of NIC that a guest sees. Empty is NICVirtio.
type NICModel string

const (
	NICVirtio NICModel = "virtio"
	NICE1000  NICModel = "e1000" // Intel 82574L
)

const (
	// MaxE1000MTU is the largest MTU that all e1000 drivers support.
	MaxE1000MTU = 9000
	// The range of NetSpec.SlotNumber. Lower numbers belong to the slots for hot plug.
	MinSlotNumber, MaxSlotNumber = 32, 16383
)

// ParseNICModel parses a model name. It also accepts e1000e, which is what other hypervisors call the 82574L.
func ParseNICModel(text string) (NICModel, error) {
	switch m := NICModel(text); m {
	case NICVirtio, NICE1000:
		return m, nil
	case "e1000e":
		return NICE1000, nil
	}
	return "", errors.New("expected virtio or e1000")
}

// Stored returns the form to store in a NetSpec. Virtio is stored as "", which requires no cluster level.
func (m NICModel) Stored() NICModel {
	if m == NICVirtio {
		return ""
	}
	return m
}

func (n NetSpec) checkModel() error {
	switch {
	case n.Model.Stored() != "" && n.Model != NICE1000:
		return fmt.Errorf("model = %.64q: use virtio or e1000", string(n.Model))
	case n.Model == NICE1000 && n.MTU > MaxE1000MTU:
		return fmt.Errorf("mtu = %d: at most %d with the model e1000", n.MTU, MaxE1000MTU)
	case n.SlotNumber != 0 && (n.SlotNumber < MinSlotNumber || n.SlotNumber > MaxSlotNumber):
		return fmt.Errorf("slot_number = %d: between %d and %d, or none", n.SlotNumber, MinSlotNumber, MaxSlotNumber)
	}
	return nil
}

// NICChange changes a NIC's model or MAC address. Unlike a NICConnectionChange, it is deferred until the guest stops.
type NICChange struct {
	Card  int      `json:"card"`
	Model NICModel `json:"model,omitempty"`
	MAC   string   `json:"mac,omitempty"`
}

func (c NICChange) apply(n NetSpec) NetSpec {
	if n.MAC = cmp.Or(c.MAC, n.MAC); c.Model != "" {
		n.Model = c.Model.Stored()
	}
	return n
}

func (s *Spec) changeNICs(changes []NICChange) (refused string) {
	for _, c := range changes {
		if c.Card < 0 || c.Card >= len(s.Nets) {
			return fmt.Sprintf("the guest has %d NICs, and no NIC %d", len(s.Nets), c.Card)
		}
		s.Nets[c.Card] = c.apply(s.Nets[c.Card])
	}
	return ""
}

// hasNICs reports whether changeNICs would change nothing.
func (s Spec) hasNICs(changes []NICChange) bool {
	next := s.Clone()
	return next.changeNICs(changes) == "" && slices.Equal(next.Nets, s.Nets)
}

// diffNICs returns the argument for changeNICs that turns current into next.
func diffNICs(current, next []NetSpec) (changes []NICChange) {
	for i, n := range next {
		c := NICChange{Card: i}
		if n.Model.Stored() != current[i].Model.Stored() {
			c.Model = cmp.Or(n.Model, NICVirtio)
		}
		if n.MAC != current[i].MAC {
			c.MAC = n.MAC
		}
		if c != (NICChange{Card: i}) {
			changes = append(changes, c)
		}
	}
	return changes
}

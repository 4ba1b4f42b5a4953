package raftstate

import (
	"errors"
	"fmt"
	"slices"
)

// Limits of a guest's startup and shutdown settings.
const (
	MinStopMS     = 1000
	MaxStopMS     = 24 * 60 * 60 * 1000
	MaxStartAfter = 16
)

// CheckStop validates a Spec's StopMS.
func CheckStop(ms uint32) error {
	if ms != 0 && (ms < MinStopMS || ms > MaxStopMS) {
		return fmt.Errorf("stop_ms = %d: between %d and %d, or 0 for what the host's configuration says", ms, MinStopMS, MaxStopMS)
	}
	return nil
}

// checkNames validates a Spec's StartAfter without looking at other guests.
func checkNames(after []string) error {
	if len(after) > MaxStartAfter {
		return fmt.Errorf("start_after names %d guests; at most %d are possible", len(after), MaxStartAfter)
	}
	for i, name := range after {
		if !ValidGuestName(name) {
			return fmt.Errorf("start_after: %q is no guest's name", name)
		}
		if slices.Contains(after[:i], name) {
			return fmt.Errorf("start_after names guest %q twice", name)
		}
	}
	return nil
}

// CheckStartAfter validates a guest's start dependencies: they must exist and form no cycle. find returns another
// guest's StartAfter, and whether that guest exists.
func CheckStartAfter(guest string, after []string, find func(name string) ([]string, bool)) error {
	if err := checkNames(after); err != nil {
		return err
	}
	for _, name := range after {
		if name == guest {
			return errors.New("start_after: a guest can't start after itself")
		}
		if _, ok := find(name); !ok {
			return fmt.Errorf("start_after: there is no guest %q", name)
		}
	}
	// Other guests may still depend on deleted guests, including this one if it is being recreated.
	seen := map[string]bool{}
	var pathToGuest func(name string) []string
	pathToGuest = func(name string) []string {
		if name == guest {
			return []string{name}
		}
		if seen[name] {
			return nil
		}
		seen[name] = true
		next, _ := find(name)
		for _, n := range next {
			if path := pathToGuest(n); path != nil {
				return append(path, name)
			}
		}
		return nil
	}
	for _, name := range after {
		if path := pathToGuest(name); path != nil {
			slices.Reverse(path)
			return fmt.Errorf("start_after: a circle, in which nobody could start first: %s after %v", guest, path)
		}
	}
	return nil
}

// checkStartAfter runs CheckStartAfter against the guests in s.
func (s *State) checkStartAfter(guest string, after []string) string {
	err := CheckStartAfter(guest, after, func(name string) ([]string, bool) {
		g, ok := s.guests[name]
		if !ok {
			return nil, false
		}
		return g.Assignment.Spec.StartAfter, true
	})
	if err != nil {
		return err.Error()
	}
	return ""
}

// setStartAfter replaces the guest's start dependencies. State.Apply has already validated them.
func setStartAfter(a *Assignment, cmd Command) string {
	a.Spec.StartAfter = slices.Clone(cmd.StartAfter)
	return ""
}

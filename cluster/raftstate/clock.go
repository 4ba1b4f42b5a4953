package raftstate

import "fmt"

// setClock notes what the guest has made of its hardware clock.
func setClock(a *Assignment, cmd Command) string {
	if why := byPrimary(a, cmd); why != "" {
		return why
	}
	a.Spec.ClockOffset = cmd.ClockOffset
	return ""
}

// ClockFor is the Clock of a guest that is new, if this one was given: Windows takes its hardware clock for local time.
func ClockFor(given string, windows bool) string {
	if given == "" && windows {
		return ClockLocal
	}
	return given
}

// CheckClock says what is wrong with a Spec's Clock that is given.
func CheckClock(clock string) error {
	if clock != ClockUTC && clock != ClockLocal {
		return fmt.Errorf("clock = %q: utc or localtime", clock)
	}
	return nil
}

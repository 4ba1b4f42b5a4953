package raftstate

import "fmt"

// setClock records the offset that the guest has set on its RTC.
func setClock(a *Assignment, cmd Command) string {
	if why := requirePrimary(a, cmd); why != "" {
		return why
	}
	a.Spec.ClockOffset = cmd.ClockOffset
	return ""
}

// ClockFor returns Spec.Clock for a new guest. Windows defaults to ClockLocal, because it reads the RTC as local time.
func ClockFor(given string, windows bool) string {
	if given == "" && windows {
		return ClockLocal
	}
	return given
}

// CheckClock returns an error unless clock is ClockUTC or ClockLocal.
func CheckClock(clock string) error {
	if clock != ClockUTC && clock != ClockLocal {
		return fmt.Errorf("clock = %q: utc or localtime", clock)
	}
	return nil
}

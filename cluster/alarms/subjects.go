package alarms

// A subject is part of an alarm's ID, which acknowledgements and receivers store. These strings are formats, and must
// not change.

// FileSystemSubject is the Subject of SpaceLow.
func FileSystemSubject(path string) string { return "room in " + path }

// WaitingGuestSubject is the Subject of GuestWaitsForSpace.
func WaitingGuestSubject(guest string) string { return "room of " + guest }

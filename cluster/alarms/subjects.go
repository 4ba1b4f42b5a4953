package alarms

// A subject is part of an alarm's identity, which acknowledgements and receivers store. These strings are formats, and must not change.

// FileSystemSubject is the Subject of RoomShort.
func FileSystemSubject(path string) string { return "room in " + path }

// WaitingGuestSubject is the Subject of GuestWaits.
func WaitingGuestSubject(guest string) string { return "room of " + guest }

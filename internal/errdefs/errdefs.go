// Package errdefs defines the errors with which operations fail anywhere in the control plane. The API maps them to
// status and error codes. Errors of Raft proposals are in package consensus.
package errdefs

import (
	"errors"
	"fmt"
)

var (
	// ErrRefused means that the current state does not allow the operation, and that nothing was done. The wrapping
	// error gives the reason.
	ErrRefused = errors.New("refused")
	// ErrUnreachable means that the member or guest agent that the operation needs can't be reached.
	ErrUnreachable = errors.New("not reachable")
	ErrNoGuest     = errors.New("there is no such guest")
	ErrExists      = errors.New("the guest already exists")
	ErrUnprotected = errors.New("the guest is not protected")
	ErrTimeout     = errors.New("timed out")
	// ErrOutdated means that the request is based on a revision that is no longer current.
	ErrOutdated = errors.New("the settings were changed meanwhile: read them again, and repeat the change")
	// ErrNoGuests refuses what only a host can do.
	ErrNoGuests = errors.New("a witness runs no guests")
	// ErrStopping means that the daemon is shutting down, and starts no new work.
	ErrStopping = errors.New("the daemon is stopping")
)

// Errorf returns an ErrRefused with a formatted reason.
func Errorf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrRefused, fmt.Errorf(format, args...))
}

// NoMember returns the error for an unknown member.
func NoMember(name string) error {
	return &UnknownName{Member: name, Err: fmt.Errorf("%w: %q is not a member of the cluster", ErrRefused, name)}
}

// NoGuest returns the error for an unknown guest. It wraps ErrNoGuest.
func NoGuest(name string) error {
	return &UnknownName{Guest: name, Err: fmt.Errorf("%w: %q", ErrNoGuest, name)}
}

// UnknownName is an error about a guest or a member that does not exist.
type UnknownName struct {
	Guest, Member string // one of them is set
	Err           error
}

func (e *UnknownName) Error() string { return e.Err.Error() }
func (e *UnknownName) Unwrap() error { return e.Err }

// Behind returns the error of a host that has not yet applied the state on which another member's request depends.
func Behind(err error) error {
	return fmt.Errorf("%w: this host has not caught up: %w", ErrUnreachable, err)
}

// UnknownOperation returns the error for a kind of operation that this version does not know.
func UnknownOperation(kind string) error {
	return fmt.Errorf("%w: unknown operation %q", ErrRefused, kind)
}

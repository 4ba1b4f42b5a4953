// Package errdefs has the errors by which an operator's order fails, wherever in the control plane that is decided. The API gives each a
// status and a code of its own. Errors of a proposal to the cluster are the package consensus's.
package errdefs

import (
	"errors"
	"fmt"
)

var (
	// ErrRefused says that the order makes no sense as things are, and that nothing was done. What wraps it says why.
	ErrRefused = errors.New("refused")
	// ErrUnreachable says that the member, or the guest's agent, that the order is for can't be reached.
	ErrUnreachable = errors.New("not reachable")
	ErrNoGuest     = errors.New("there is no such guest")
	ErrExists      = errors.New("the guest already exists")
	ErrUnprotected = errors.New("the guest is not protected")
	ErrTimeout     = errors.New("timed out")
	// ErrOutdated says that the request is based on a revision that is no longer current.
	ErrOutdated = errors.New("the settings were changed meanwhile: read them again, and repeat the change")
	// ErrNoGuests refuses what only a host can do.
	ErrNoGuests = errors.New("a witness runs no guests")
	// ErrEnding says that the daemon is ending, and begins nothing any more.
	ErrEnding = errors.New("the daemon is stopping")
)

// Errorf returns an ErrRefused with a formatted reason.
func Errorf(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrRefused, fmt.Errorf(format, args...))
}

// NoMember is the error for a member that the cluster does not have.
func NoMember(name string) error {
	return &UnknownName{Member: name, Err: fmt.Errorf("%w: %q is not a member of the cluster", ErrRefused, name)}
}

// NoGuest is the error for a guest that the cluster does not have. It wraps ErrNoGuest.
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

// Behind is the error of a host that does not know yet what an order of another member rests on.
func Behind(err error) error {
	return fmt.Errorf("%w: this host has not caught up: %w", ErrUnreachable, err)
}

// NoOrder is the error for a kind of order that this version does not know.
func NoOrder(kind string) error { return fmt.Errorf("%w: unknown operation %q", ErrRefused, kind) }

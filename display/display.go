// Package display provides remote access to a guest's screen, keyboard and mouse.
//
// A Monitor runs in the VMM's process. It shows nothing that a failover could undo, and confirms input only once a
// failover cannot lose it. Viewers reach it through any number of members (Source) and hold their own state, so they
// continue with whichever host runs the guest. Input events are numbered, and the machine state holds each viewer's
// last number, so input that is resent after a failover is applied once.
package display

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// MaxWidth and MaxHeight limit a screen, in pixels. A guest that sets a larger mode shows nothing.
	MaxWidth, MaxHeight = 1920, 1200
	// MaxEvents limits the events in one Input.
	MaxEvents = 64
	// MaxMotion limits one event's mouse motion on each axis, and MaxWheel its wheel steps.
	MaxMotion, MaxWheel = 2048, 7
	// MaxWait limits how long Poll waits for a change.
	MaxWait = 10 * time.Second
	// HoldTimeout is how long modifiers and buttons stay down after the last event. A viewer that holds any repeats
	// them every second.
	HoldTimeout = 3 * time.Second
)

// Source is a guest's screen, wherever it runs.
type Source interface {
	// Poll returns the changes since the update whose Next is after, waiting up to wait for one. If after is empty or
	// comes from another host, it returns the whole screen.
	Poll(ctx context.Context, after string, wait time.Duration) (*Update, error)
	// SendInput returns nil once a failover can no longer lose any of the input. After an error that wraps
	// ErrUnavailable, the same input may be sent again.
	SendInput(ctx context.Context, in Input) error
}

var (
	// ErrUnavailable means that the guest is temporarily unreachable, for example during a failover.
	ErrUnavailable = errors.New("the guest can't be reached just now")
	// ErrBusy means that the machine's input queue is full.
	ErrBusy = errors.New("the guest does not read its keyboard")
	// ErrOff means that a key was dropped, as real keyboards do while their driver initializes them.
	ErrOff = errors.New("the guest has switched its keyboard off")
)

// Update is a screen update.
type Update struct {
	Host string `json:"host"` // the host that runs the guest
	// Next identifies this frame. Pass it as after to get later changes.
	Next   string `json:"next"`
	Width  int    `json:"width"`
	Height int    `json:"height"`
	// Blank is true if the guest has not enabled its display. The screen is then black.
	Blank    bool   `json:"blank,omitempty"`
	CapsLock bool   `json:"caps_lock,omitempty"` // the LED is on
	Parts    []Part `json:"parts,omitempty"`     // a full frame has one part
}

// Part is a rectangle of an Update, positioned by its upper left corner.
type Part struct {
	X   int    `json:"x"`
	Y   int    `json:"y"`
	PNG []byte `json:"png"`
}

// Input is a batch of keyboard and mouse events.
type Input struct {
	// Viewer is the sender's random, nonzero ID. First is the number of the first event; each viewer counts from 1.
	Viewer uint64  `json:"viewer"`
	First  uint64  `json:"first"`
	Events []Event `json:"events"`
}

// Event is one user action. It lists all held modifiers and buttons, so a lost event leaves nothing stuck.
type Event struct {
	Hold Modifiers `json:"hold,omitempty"`
	// Key is pressed and released at once, so network delay never causes autorepeat in the guest. 0 means none.
	Key     Key     `json:"key,omitempty"`
	Buttons Buttons `json:"buttons,omitempty"`
	// DX and DY move the mouse right and down, and Wheel scrolls down.
	DX    int16 `json:"dx,omitempty"`
	DY    int16 `json:"dy,omitempty"`
	Wheel int8  `json:"wheel,omitempty"`
}

// Buttons is a set of mouse buttons.
type Buttons uint8

const (
	Left Buttons = 1 << iota
	Right
	Middle
)

// holds reports whether a modifier or button is down after the event.
func (e Event) holds() bool { return e.Hold != 0 || e.Buttons != 0 }

// moves reports whether the event is a mouse motion without a key or wheel step.
func (e Event) moves() bool { return (e.DX != 0 || e.DY != 0) && e.Key == 0 && e.Wheel == 0 }

// Check returns an error if the event is invalid.
func (e Event) Check() error {
	switch {
	case e.Key != 0 && !e.Key.Exists():
		return fmt.Errorf("key %#x: unknown key code", uint8(e.Key))
	case e.Key.Modifier() != 0:
		return fmt.Errorf("key %#x is a modifier: name it in hold", uint8(e.Key))
	case e.Buttons > Left|Right|Middle:
		return fmt.Errorf("buttons %d: a sum of 1 (left), 2 (right) and 4 (middle)", e.Buttons)
	case min(e.DX, e.DY) < -MaxMotion || max(e.DX, e.DY) > MaxMotion || e.Wheel < -MaxWheel || e.Wheel > MaxWheel:
		return fmt.Errorf("one event moves the mouse by at most %d, and its wheel by %d", MaxMotion, MaxWheel)
	}
	return nil
}

// Check returns an error if the input is invalid.
func (in Input) Check() error {
	switch {
	case len(in.Events) > MaxEvents:
		return fmt.Errorf("%d events in one request: the limit is %d", len(in.Events), MaxEvents)
	case len(in.Events) > 0 && (in.Viewer == 0 || in.First == 0 || in.First > 1<<62):
		return errors.New("set viewer to a random number, and first to the number of the first event, counted from 1")
	}
	for i, e := range in.Events {
		if err := e.Check(); err != nil {
			return fmt.Errorf("event %d: %w", i, err)
		}
	}
	return nil
}

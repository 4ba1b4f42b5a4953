// Package display is a guest's screen, keyboard and mouse as people use them from afar.
//
// A Monitor stands beside the machine. It shows nothing that a takeover could undo, and confirms input once no takeover can lose it. Viewers
// ask it through any number of members (Source) and keep all that they have to know themselves, so they go on with whichever host runs the
// guest. Input is numbered, and the machine's state has the last number of each viewer: what is sent again after a takeover arrives once.
package display

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// MaxWidth and MaxHeight bound a screen, in pixels. A guest that asks for more shows nothing.
	MaxWidth, MaxHeight = 1920, 1200
	// MaxEvents is how many events can be given at once.
	MaxEvents = 64
	// MaxMotion is how far one event moves the mouse, in each direction, and MaxWheel how far it turns the wheel.
	MaxMotion, MaxWheel = 2048, 7
	// MaxWait is how long a question may wait for a change of the picture.
	MaxWait = 10 * time.Second
	// HoldFor is how long modifiers and buttons stay down after the last event. A viewer that holds some says so each second.
	HoldFor = 3 * time.Second
)

// Source is a guest's screen, wherever it runs.
type Source interface {
	// Look returns what has changed since the picture whose Next is after, and waits a while for a change. Without after, or with one of another
	// host, it returns all.
	Look(ctx context.Context, after string, wait time.Duration) (*Picture, error)
	// Give returns nil when the guest has all of the input for good. After an error that wraps ErrAway it may be given again.
	Give(ctx context.Context, in Input) error
}

var (
	// ErrAway says that the guest can't be reached just now, as during a takeover.
	ErrAway = errors.New("the guest can't be reached just now")
	// ErrBusy says that a machine has no room for an event yet.
	ErrBusy = errors.New("the guest does not read its keyboard")
	// ErrOff says that a key was dropped, as any keyboard does while its driver sets it up.
	ErrOff = errors.New("the guest has switched its keyboard off")
)

// Picture is what has changed on a screen.
type Picture struct {
	Host string `json:"host"` // that runs the guest
	// Next names the picture, for a question about what has changed since.
	Next   string `json:"next"`
	Width  int    `json:"width"`
	Height int    `json:"height"`
	// Blank says that the guest has not switched its screen on: it is black.
	Blank    bool   `json:"blank,omitempty"`
	CapsLock bool   `json:"caps_lock,omitempty"` // its light is on
	Parts    []Part `json:"parts,omitempty"`     // of a whole picture there is one
}

// Part is a rectangle of a picture, by its upper left corner.
type Part struct {
	X   int    `json:"x"`
	Y   int    `json:"y"`
	PNG []byte `json:"png"`
}

// Input is what somebody has done with keyboard and mouse.
type Input struct {
	// Viewer is a random number of whoever sends it, not 0. First is the number of the first event: he counts them from 1.
	Viewer uint64  `json:"viewer"`
	First  uint64  `json:"first"`
	Events []Event `json:"events"`
}

// Event is one thing that somebody does. It names all that is down, so a lost one leaves nothing stuck.
type Event struct {
	Hold Modifiers `json:"hold,omitempty"`
	// Key is pressed and released at once: however slow the network is, the guest never repeats it. 0: none.
	Key     Key     `json:"key,omitempty"`
	Buttons Buttons `json:"buttons,omitempty"`
	// DX and DY move the mouse right and down, and Wheel scrolls down.
	DX    int16 `json:"dx,omitempty"`
	DY    int16 `json:"dy,omitempty"`
	Wheel int8  `json:"wheel,omitempty"`
}

// Buttons are those of the mouse.
type Buttons uint8

const (
	Left Buttons = 1 << iota
	Right
	Middle
)

// holds reports that something is down after the event.
func (e Event) holds() bool { return e.Hold != 0 || e.Buttons != 0 }

// moves reports that the event is a motion of the mouse, and no stroke.
func (e Event) moves() bool { return (e.DX != 0 || e.DY != 0) && e.Key == 0 && e.Wheel == 0 }

// Check says what is wrong with an event.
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

// Check says what is wrong with input.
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

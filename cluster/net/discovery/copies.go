package discovery

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A clone that runs alongside its original is one member in two places: both have its certificate and its vote. It is
// detected when the clone announces its address, because a member that has really moved no longer responds at the old
// one.

const (
	copyEvery = 10 * time.Second
	copyStays = 2 * copyEvery // since the last report
)

// cloneTracker tracks the members that are suspected or known to run twice.
type copies struct {
	mu   sync.Mutex
	said map[string]string // members being checked after a move, to their alarm message; "" until confirmed
	// reported holds the consensus layer's findings by member name. It repeats them while they hold.
	heard map[string]copyHeard
}

type copyHeard struct {
	text string
	at   time.Time
}

// report records a finding of the consensus layer.
func (c *copies) hear(name, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heard == nil {
		c.heard = map[string]copyHeard{}
	}
	c.heard[name] = copyHeard{text, time.Now()}
}

// begin marks a member as being checked, and returns false if it already is. A member may announce a move repeatedly,
// as a clone and its original do.
func (c *copies) begin(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.said[name]; known {
		return false
	}
	if c.said == nil {
		c.said = map[string]string{}
	}
	c.said[name] = ""
	return true
}

// confirm records that a member being checked runs twice.
func (c *copies) note(name, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.said[name] = text
}

func (c *copies) end(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.said, name)
}

func (c *copies) troubles() (all []alarms.Trouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	texts := maps.Clone(c.said)
	if texts == nil {
		texts = map[string]string{}
	}
	for name, t := range c.heard {
		if time.Since(t.at) < copyStays {
			texts[name] = t.text
		}
	}
	for name, text := range texts {
		if text != "" {
			all = append(all, alarms.Trouble{Code: alarms.MemberCopied, Subject: "copy of " + name, Text: text})
		}
	}
	return all
}

// verifyMove checks in the background that a member that has announced a new address has left the old one.
func (f *Discovery) hasMoved(who pki.Peer, from, to string) {
	if !f.copies.begin(who.Name) {
		return
	}
	f.p.Tasks.Begin(func() {
		defer f.copies.end(who.Name)
		for f.answersAt(who.Name, from) && f.answersAt(who.Name, to) {
			f.copies.note(who.Name, fmt.Sprintf("%s is running twice, at %s and at %s: it was cloned, and both vote. Switch off the clone and restart the original's daemon; the clone can join under its own name", who.Name, from, to))
			throttle.Sleep(f.p.Tasks.Context(), copyEvery)
		}
	})
}

// respondsAt reports whether a member responds at exactly that address.
func (f *Discovery) answersAt(name, address string) bool {
	c := rpc.NewClient(f.p.Identity) // without the address book, which would redirect the call
	defer c.Close()
	ctx, cancel := context.WithTimeout(f.p.Tasks.Context(), meetWait)
	defer cancel()
	var s inventory.Reading
	return c.Ask(ctx, rpc.At(name, address), "clock", struct{}{}, &s) == nil
}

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

// A machine that is copied while its original runs is one member in two places: both have its certificate and its vote. Members notice it
// when the copy tells them its address: a member that has moved does not answer any more where it was.

const (
	copyEvery = 10 * time.Second
	copyStays = 2 * copyEvery // since the last word of it
)

// copies are the members that are being looked at because they have said that they moved.
type copies struct {
	mu   sync.Mutex
	said map[string]string // for people, by the member's name; "": it does not run twice, as far as is known yet
	// heard is what Raft's part has found, by the member's name. It says so again while it is true.
	heard map[string]copyHeard
}

type copyHeard struct {
	text string
	at   time.Time
}

// hear takes what Raft's part has found.
func (c *copies) hear(name, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heard == nil {
		c.heard = map[string]copyHeard{}
	}
	c.heard[name] = copyHeard{text, time.Now()}
}

// begin notes that a member is looked at from now on. It reports false where it is already: a member may say again and again that it has
// moved, and two that run as one do.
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

// note says that a member that is looked at runs twice.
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

// hasMoved is told that a member says that it has left an address, and looks whether it has.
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

// answersAt says whether a member answers at just that address.
func (f *Discovery) answersAt(name, address string) bool {
	c := rpc.NewClient(f.p.Identity) // without the book, which would find it elsewhere
	defer c.Close()
	ctx, cancel := context.WithTimeout(f.p.Tasks.Context(), meetWait)
	defer cancel()
	var s inventory.Reading
	return c.Ask(ctx, rpc.At(name, address), "clock", struct{}{}, &s) == nil
}

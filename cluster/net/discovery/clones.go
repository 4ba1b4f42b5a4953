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
	cloneCheckInterval = 10 * time.Second
	cloneReportTTL     = 2 * cloneCheckInterval // since the last report
)

// cloneTracker tracks the members that are suspected or known to run twice.
type cloneTracker struct {
	mu       sync.Mutex
	checking map[string]string // members being checked after a move, to their alarm message; "" until confirmed
	// reported holds the consensus layer's findings by member name. It repeats them while they hold.
	reported map[string]cloneReport
}

type cloneReport struct {
	text string
	at   time.Time
}

// report records a finding of the consensus layer.
func (c *cloneTracker) report(name, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reported == nil {
		c.reported = map[string]cloneReport{}
	}
	c.reported[name] = cloneReport{text, time.Now()}
}

// begin marks a member as being checked, and returns false if it already is. A member may announce a move repeatedly,
// as a clone and its original do.
func (c *cloneTracker) begin(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.checking[name]; known {
		return false
	}
	if c.checking == nil {
		c.checking = map[string]string{}
	}
	c.checking[name] = ""
	return true
}

// confirm records that a member being checked runs twice.
func (c *cloneTracker) confirm(name, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checking[name] = text
}

func (c *cloneTracker) end(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.checking, name)
}

func (c *cloneTracker) faults() (all []alarms.Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	texts := maps.Clone(c.checking)
	if texts == nil {
		texts = map[string]string{}
	}
	for name, t := range c.reported {
		if time.Since(t.at) < cloneReportTTL {
			texts[name] = t.text
		}
	}
	for name, text := range texts {
		if text != "" {
			all = append(all, alarms.Fault{Code: alarms.MemberCloned, Subject: "copy of " + name, Text: text})
		}
	}
	return all
}

// verifyMove checks in the background that a member that has announced a new address has left the old one.
func (f *Discovery) verifyMove(who pki.Peer, from, to string) {
	if !f.clones.begin(who.Name) {
		return
	}
	f.p.Tasks.Go(func() {
		defer f.clones.end(who.Name)
		for f.respondsAt(who.Name, from) && f.respondsAt(who.Name, to) {
			f.clones.confirm(who.Name, fmt.Sprintf("%s is running twice, at %s and at %s: it was cloned, and both vote. Switch off the clone and restart the original's daemon; the clone can join under its own name", who.Name, from, to))
			throttle.Sleep(f.p.Tasks.Context(), cloneCheckInterval)
		}
	})
}

// respondsAt reports whether a member responds at exactly that address.
func (f *Discovery) respondsAt(name, address string) bool {
	c := rpc.NewClient(f.p.Identity) // without the address book, which would redirect the call
	defer c.Close()
	ctx, cancel := context.WithTimeout(f.p.Tasks.Context(), announceTimeout)
	defer cancel()
	var s inventory.Reading
	return c.Query(ctx, rpc.At(name, address), "clock", struct{}{}, &s) == nil
}

package ipc

import (
	"fmt"
	"time"
)

// CommandLinkFault injects a fault into this end of the links to the peer.
const CommandLinkFault = "link-fault"

// LinkCut is the only kind of LinkFault: it blocks both directions, like a cut cable.
const LinkCut = "cut"

// AllLinks stands for all links to the peer.
const AllLinks = -1

// MaxLinkFault is the maximum duration of a LinkFault.
const MaxLinkFault = time.Hour

// LinkFault describes a link fault to inject.
type LinkFault struct {
	Link    int     `json:"link"` // from 0, in the order of replication_addresses, or AllLinks
	Kind    string  `json:"kind"`
	Seconds float64 `json:"seconds"` // duration of the fault
}

// For returns the duration of the fault.
func (f LinkFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Hits reports whether the fault affects the given link.
func (f LinkFault) Hits(link int) bool { return f.Link == AllLinks || f.Link == link }

// Check returns an error if f is invalid for a host with the given number of links.
func (f LinkFault) Check(links int) error {
	switch {
	case f.Kind != LinkCut:
		return fmt.Errorf("a link fault must be %q, not %q", LinkCut, f.Kind)
	case f.Link < AllLinks || f.Link >= links:
		return fmt.Errorf("link %d not found: there are %d, numbered from 0", f.Link, links)
	case !(f.Seconds > 0 && f.Seconds <= MaxLinkFault.Seconds()):
		return fmt.Errorf("a link fault lasts up to %v, not %v s", MaxLinkFault, f.Seconds)
	}
	return nil
}

package ipc

import (
	"fmt"
	"time"
)

// OrderLinkFault has the links to the peer fail at this end.
const OrderLinkFault = "link-fault"

// LinkCut is how a link can be made to fail: nothing passes, either way, as with a cable that is cut.
const LinkCut = "cut"

// AllLinks stands for all links to the peer.
const AllLinks = -1

// MaxLinkFault is how long a link may be made to fail.
const MaxLinkFault = time.Hour

// LinkFault says how the links to the peer are to fail.
type LinkFault struct {
	Link    int     `json:"link"` // from 0, in the order of replication_addresses, or AllLinks
	Kind    string  `json:"kind"`
	Seconds float64 `json:"seconds"` // when they are good again
}

// For is how long the fault lasts.
func (f LinkFault) For() time.Duration { return time.Duration(f.Seconds * float64(time.Second)) }

// Hits reports whether the fault is one of that link.
func (f LinkFault) Hits(link int) bool { return f.Link == AllLinks || f.Link == link }

// Check says what is wrong with an order for a host that has so many links.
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

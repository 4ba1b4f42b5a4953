package netcompare

import "bytes"

const (
	// requestBytes is the prefix that identifies a request, and maxRequests how many of the copy's are remembered.
	requestBytes = 64
	maxRequests  = 256
)

// neighbourRequests tracks ARP requests and neighbour solicitations. Each side sends them on its own timers, so they
// are not a difference. But the copy receives only the replies to the guest's requests, and ignores one that arrives
// before its own request.
type neighbourRequests struct {
	open   []byte   // the guest's last one, if the copy has not sent it
	copies [][]byte // those that only the copy has sent, oldest first
}

// NeighbourRequestPending reports whether the guest has just requested a neighbour's hardware address and the copy has
// not. The caller should give the copy time to do so.
func (c *Comparer) NeighbourRequestPending() bool { return c.requests.open != nil }

// note records a frame that is not compared. p starts at its EtherType.
func (q *neighbourRequests) note(who Side, p []byte) {
	if p = neighbourRequest(p); p == nil {
		return
	}
	if who == Copy && bytes.Equal(p, q.open) {
		q.open = nil
		return
	}
	if who == Copy {
		q.copies = append(q.copies[max(len(q.copies)+1-maxRequests, 0):], bytes.Clone(p))
		return
	}
	for i, asked := range q.copies {
		if bytes.Equal(p, asked) {
			q.copies = append(q.copies[:i], q.copies[i+1:]...)
			return
		}
	}
	q.open = bytes.Clone(p)
}

// neighbourRequest returns the identifying part of an ARP request or a neighbour solicitation, or nil for other frames.
func neighbourRequest(p []byte) []byte {
	const arp, arpBytes, request, icmp6, solicitation = 0x0806, 28, 1, 58, 135
	if len(p) >= 2+arpBytes && be.Uint16(p) == arp && be.Uint16(p[2+6:]) == request {
		return p[2:][:arpBytes]
	}
	if protocol, _, _, body := packet(p); protocol == icmp6 && len(body) > 0 && body[0] == solicitation {
		return body[:min(len(body), requestBytes)]
	}
	return nil
}

package netcompare

import "bytes"

const (
	// questionBytes is how much of a question tells it from others, and questionsMax how many of the copy's are remembered.
	questionBytes = 64
	questionsMax  = 256
)

// questions are those for a neighbour's hardware address. Each side asks by timers of its own, so they make no difference. But the copy gets only the replies
// to the guest's, and takes no notice of one that comes before it has asked.
type questions struct {
	open   []byte   // the guest's last one, if the copy has not asked it
	copies [][]byte // those that only the copy has asked, oldest first
}

// Unasked reports that the guest has just asked for a neighbour's hardware address, and the copy has not. It should get a moment for that.
func (c *Comparer) Unasked() bool { return c.questions.open != nil }

// note takes a frame that is not compared, from its EtherType on.
func (q *questions) note(who Side, p []byte) {
	if p = question(p); p == nil {
		return
	}
	if who == Copy && bytes.Equal(p, q.open) {
		q.open = nil
		return
	}
	if who == Copy {
		q.copies = append(q.copies[max(len(q.copies)+1-questionsMax, 0):], bytes.Clone(p))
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

// question is what counts of an ARP request or a neighbour solicitation; nil: it is neither.
func question(p []byte) []byte {
	const arp, arpBytes, request, icmp6, solicitation = 0x0806, 28, 1, 58, 135
	if len(p) >= 2+arpBytes && be.Uint16(p) == arp && be.Uint16(p[2+6:]) == request {
		return p[2:][:arpBytes]
	}
	if protocol, _, _, body := packet(p); protocol == icmp6 && len(body) > 0 && body[0] == solicitation {
		return body[:min(len(body), questionBytes)]
	}
	return nil
}

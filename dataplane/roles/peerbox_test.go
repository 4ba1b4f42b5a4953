package roles

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// A process becomes the primary, and is notified of its peer, just as the daemon names another peer.
func TestNewerPeerIsNotOvertaken(t *testing.T) {
	peer := func(address string) ipc.Peer { return ipc.Peer{Address: address} }
	var b peerBox
	b.set(peer("old"))
	announced := make(chan struct{})
	var notified []string
	b.attach(func(p ipc.Peer) {
		if len(notified) == 0 {
			go func() {
				b.set(peer("new"))
				close(announced)
			}()
		}
		notified = append(notified, p.Address)
	})
	<-announced
	if len(notified) != 2 || notified[0] != "old" || notified[1] != "new" {
		t.Errorf("notified of %q", notified)
	}
	b.attach(nil)
	b.set(peer("newest"))
	if len(notified) != 2 {
		t.Errorf("notified of %q after the end", notified)
	}
	b.attach(func(p ipc.Peer) { notified = append(notified, p.Address) })
	if notified[2] != "newest" {
		t.Errorf("notified of %q", notified)
	}
}

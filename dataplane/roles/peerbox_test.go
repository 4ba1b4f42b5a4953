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
	said := make(chan struct{})
	var told []string
	b.attach(func(p ipc.Peer) {
		if len(told) == 0 {
			go func() {
				b.set(peer("new"))
				close(said)
			}()
		}
		told = append(told, p.Address)
	})
	<-said
	if len(told) != 2 || told[0] != "old" || told[1] != "new" {
		t.Errorf("notified of %q", told)
	}
	b.attach(nil)
	b.set(peer("newest"))
	if len(told) != 2 {
		t.Errorf("notified of %q after the end", told)
	}
	b.attach(func(p ipc.Peer) { told = append(told, p.Address) })
	if told[2] != "newest" {
		t.Errorf("notified of %q", told)
	}
}

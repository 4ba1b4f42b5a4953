package netio

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// MaxAddresses is how many IP addresses of each family a NIC remembers.
	MaxAddresses = 4
	// addressTTL is how long an address may be unused before traffic from another one of its family replaces it. An
	// idle guest keeps its addresses.
	addressTTL = 10 * time.Minute

	etherARP = 0x0806
)

// addressTable learns a guest's IP addresses from the frames that it sends, so that it needs no agent. The guest can
// claim any address.
type addressTable struct {
	mu      sync.Mutex
	entries []addressEntry
}

type addressEntry struct {
	addr netip.Addr
	used time.Time
}

// sourceAddress returns the sender's own IP address in an untagged Ethernet frame, if it has one. Packets that the
// guest merely routes are recognized by their decremented hop limit.
func sourceAddress(p []byte) (addr netip.Addr) {
	initial := func(hops byte) bool { return hops == 64 || hops == 128 || hops == 255 }
	switch ether, b := binary.BigEndian.Uint16(p[etherTypeAt:]), p[FrameMin:]; {
	case ether == etherARP && len(b) >= 28 && string(b[2:6]) == "\x08\x00\x06\x04":
		// Proxy ARP replies carry other hosts' addresses.
		if request := b[7] == 1; request && bytes.Equal(b[8:14], p[6:12]) {
			addr = netip.AddrFrom4([4]byte(b[14:]))
		}
	case ether == etherIPv4 && len(b) >= 20 && initial(b[8]):
		addr = netip.AddrFrom4([4]byte(b[12:]))
	case ether == etherIPv6 && len(b) >= 40 && initial(b[7]):
		addr = netip.AddrFrom16([16]byte(b[8:]))
	}
	// An IPv4 link-local address is worth showing: it means that DHCP has failed.
	if addr.Is4In6() || !addr.IsGlobalUnicast() && !(addr.Is4() && addr.IsLinkLocalUnicast()) {
		return netip.Addr{}
	}
	return addr
}

// note records the use of an address. A full table ignores new ones, so that a guest cannot keep its status changing.
func (t *addressTable) note(addr netip.Addr, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known, others := false, 0
	t.entries = slices.DeleteFunc(t.entries, func(e addressEntry) bool {
		return e.addr != addr && e.addr.Is4() == addr.Is4() && now.Sub(e.used) > addressTTL
	})
	for i, e := range t.entries {
		if e.addr == addr {
			t.entries[i].used, known = now, true
		} else if e.addr.Is4() == addr.Is4() {
			others++
		}
	}
	if !known && others < MaxAddresses {
		t.entries = append(t.entries, addressEntry{addr, now})
	}
}

func (t *addressTable) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = nil
}

func (t *addressTable) list() (all []netip.Addr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		all = append(all, e.addr)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}

// learnAddress records the source IP address of a validated outgoing frame. It skips frames that the guest bridges for
// others, which have another source MAC address.
func (n *Port) learnAddress(frame []byte) {
	p := frame[HeaderBytes:]
	if binary.LittleEndian.Uint64(p[6:])&(1<<48-1) != n.mac.Load() {
		return
	}
	if addr := sourceAddress(p); addr.IsValid() {
		n.addresses.note(addr, time.Now())
	}
}

// Addresses returns the IP addresses that the guest uses on this NIC, IPv4 first. It may be called from any goroutine.
func (n *Port) Addresses() []netip.Addr { return n.addresses.list() }

// ForgetAddresses empties Addresses.
func (n *Port) ForgetAddresses() { n.addresses.forget() }

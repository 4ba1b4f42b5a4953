package virtio

import (
	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// requiredFeatures returns the features that a driver must have negotiated to send (if sent is true) or receive a frame
// with header h. DataValid requires none: it is cleared for a driver that doesn't support it.
func requiredFeatures(h netio.Header, sent bool) uint64 {
	if h.Flags&netio.NeedsChecksum == 0 {
		return 0
	}
	bit := func(toHost, toGuest uint64) uint64 {
		if sent {
			return toHost
		}
		return toGuest
	}
	f := bit(netCSUM, netGuestCSUM)
	switch h.GSO &^ netio.GSOECN {
	case netio.GSOTCPv4:
		f |= bit(netHostTSO4, netGuestTSO4)
	case netio.GSOTCPv6:
		f |= bit(netHostTSO6, netGuestTSO6)
	case netio.GSOUDP:
		f |= bit(netHostUFO, 1<<63) // GUEST_UFO is never offered
	case netio.GSOUDPL4:
		f |= bit(netHostUSO, netGuestUSO4|netGuestUSO6)
	}
	if h.GSO&netio.GSOECN != 0 {
		f |= bit(netHostECN, netGuestECN)
	}
	return f
}

// netGuestOffloads are the receive offload features.
const netGuestOffloads = netGuestCSUM | netGuestTSO4 | netGuestTSO6 | netGuestECN | netGuestUSO4 | netGuestUSO6

// offloadsOf returns the usable receive offloads among features: none without checksum offload, ECN only with TSO, and
// USO only for both IP versions, as taps require (section 5.1.3.1).
func offloadsOf(features uint64) uint64 {
	o := features & netGuestOffloads
	if o&netGuestCSUM == 0 {
		return 0
	}
	if o&(netGuestTSO4|netGuestTSO6) == 0 {
		o &^= netGuestECN
	}
	if o&(netGuestUSO4|netGuestUSO6) != netGuestUSO4|netGuestUSO6 {
		o &^= netGuestUSO4 | netGuestUSO6
	}
	return o
}

// tapOffloads converts feature bits to tap offloads.
func tapOffloads(offloads uint64) (t tap.Offload) {
	for _, o := range []struct {
		feature uint64
		tap     tap.Offload
	}{
		{netGuestCSUM, tap.Checksum}, {netGuestTSO4, tap.TSO4}, {netGuestTSO6, tap.TSO6}, {netGuestECN, tap.ECN},
		{netGuestUSO4, tap.USO4}, {netGuestUSO6, tap.USO6},
	} {
		if offloads&o.feature != 0 {
			t |= o.tap
		}
	}
	return t
}

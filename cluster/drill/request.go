// Package drill says what a drill is asked to do, what has come of it, and when the next one is due. It does no I/O and has no clock.
//
// In a drill a fork of a guest's replica runs on a network that leads nowhere, and probes find out whether its application answers.
package drill

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// DefaultTimeout is how long a drill may take, unless it is told otherwise.
	DefaultTimeout = 5 * time.Minute
	timeoutMax     = 6 * time.Hour
	// The room of a drill is a quarter of the guest's memory, and at least roomDefault, unless it is told otherwise. In bytes.
	roomDefault, roomMin, roomMax = 256 << 20, 1 << 20, 1 << 40
	probesMax                     = 8
	probeMax                      = 200 // bytes
	shownMax                      = 60  // bytes of an input that an error repeats
)

// ProbeForms says how probes are written.
const ProbeForms = "tcp:PORT, http://HOST[:PORT]/PATH or command:NAME"

// Request is what a drill is to do.
type Request struct {
	// Address is the guest's IPv4 address on its card, with the length of its network's prefix: 10.0.0.5/24.
	Address string `json:"address"`
	Card    int    `json:"card,omitempty"`
	// From is the address in that network from which probes come; empty: its first one that is not the guest's.
	From string `json:"from,omitempty"`
	// Probes are tried in their order, each until it succeeds. See ProbeForms.
	Probes         []string `json:"probes"`
	TimeoutSeconds int64    `json:"timeout_seconds,omitempty"` // for the whole drill; 0: DefaultTimeout
	// RoomBytes is how much the guest may overwrite during the drill, and also how much the fork may write to its disks.
	RoomBytes int64 `json:"room_bytes,omitempty"`
	// CompareSeconds is for how long, after the probes, a fork gets the frames that the guest gets, and the answers of both are compared; 0: they are not.
	CompareSeconds int64 `json:"compare_seconds,omitempty"`
}

// Setup is a Request that makes sense for a guest, with nothing left out.
type Setup struct {
	Guest     netip.Addr
	From      netip.Prefix
	Probes    []Probe
	RoomBytes int64
	// MemoryBytes is the most that the drill takes of its host's memory.
	MemoryBytes uint64
}

// Probe is one question to the fork. Either Command is set, or Port, and with it URL if the probe is one of HTTP.
type Probe struct {
	Text    string // as it was written
	Port    uint16
	URL     *url.URL
	Command string // its name in the host's configuration
}

// Timeout is how long the drill may take.
func (r Request) Timeout() time.Duration {
	return cmp.Or(time.Duration(r.TimeoutSeconds)*time.Second, DefaultTimeout)
}

// Compare is for how long answers are compared.
func (r Request) Compare() time.Duration { return time.Duration(r.CompareSeconds) * time.Second }

// For checks the request for a guest.
func (r Request) For(spec raftstate.Spec) (s Setup, err error) {
	switch {
	case len(spec.Nets) == 0:
		return s, errors.New("the guest has no NIC, so no probe could reach it")
	case r.Card < 0 || r.Card >= len(spec.Nets):
		return s, fmt.Errorf("NIC %d not found: the guest has NICs 0 to %d", r.Card, len(spec.Nets)-1)
	case len(r.Probes) == 0 || len(r.Probes) > probesMax:
		return s, fmt.Errorf("specify 1 to %d probes, each as %s", probesMax, ProbeForms)
	case r.TimeoutSeconds < 0 || r.TimeoutSeconds > int64(timeoutMax/time.Second):
		return s, fmt.Errorf("a drill may take from 1 s to %d hours, not %d s", timeoutMax/time.Hour, r.TimeoutSeconds)
	case r.CompareSeconds < 0 || r.CompareSeconds >= int64(r.Timeout()/time.Second):
		return s, fmt.Errorf("responses can't be compared for %d s in a drill limited to %v: shorten the comparison, or raise the limit", r.CompareSeconds, r.Timeout())
	case r.RoomBytes != 0 && (r.RoomBytes < roomMin || r.RoomBytes > roomMax):
		return s, fmt.Errorf("a drill's buffer must be between 1 MiB and 1 TiB, not %d bytes", r.RoomBytes)
	}
	if s.Guest, s.From, err = addresses(r.Address, r.From); err != nil {
		return s, err
	}
	for _, text := range r.Probes {
		p, err := parseProbe(text)
		if err != nil {
			return s, fmt.Errorf("the probe %q: %w", textfmt.Short(text, shownMax), err)
		}
		s.Probes = append(s.Probes, p)
	}
	s.RoomBytes = cmp.Or(r.RoomBytes, max(int64(spec.MemoryBytes/4), roomDefault))
	s.MemoryBytes = spec.MemoryBytes + 2*uint64(s.RoomBytes)
	if r.CompareSeconds > 0 {
		s.MemoryBytes += ipc.CompareBytes
	}
	return s, nil
}

// addresses reads the guest's address, and the one that probes come from.
func addresses(address, from string) (guest netip.Addr, neighbour netip.Prefix, err error) {
	network, err := netip.ParsePrefix(address)
	if err != nil || !network.Addr().Is4() || network.Bits() < 1 || network.Bits() > 30 || !station(network, network.Addr()) {
		return guest, neighbour, fmt.Errorf("%q is not the guest's IPv4 address with its network, like 10.0.0.5/24", textfmt.Short(address, shownMax))
	}
	guest = network.Addr()
	other := network.Masked().Addr().Next()
	if other == guest {
		other = other.Next()
	}
	if from != "" {
		if other, err = netip.ParseAddr(from); err != nil || other == guest || !station(network, other) {
			return guest, neighbour, fmt.Errorf("probes can't come from %q: specify an address in %v other than the guest's", textfmt.Short(from, shownMax), network.Masked())
		}
	}
	return guest, netip.PrefixFrom(other, network.Bits()), nil
}

// station says whether a machine in the network can have that address: the first and the last one stand for all of them.
func station(network netip.Prefix, a netip.Addr) bool {
	return (a.IsGlobalUnicast() || a.IsLinkLocalUnicast()) && network.Contains(a.Prev()) && network.Contains(a.Next())
}

func parseProbe(text string) (p Probe, err error) {
	if len(text) > probeMax || textfmt.Text(text) != text {
		return p, fmt.Errorf("it is longer than %d bytes or has unprintable characters", probeMax)
	}
	p.Text = text
	switch kind, rest, _ := strings.Cut(text, ":"); kind {
	case "tcp":
		p.Port, err = port(rest)
	case "command":
		p.Command, err = rest, names.Probe(rest)
	case "http":
		if p.URL, err = url.Parse(text); err != nil || p.URL.Hostname() == "" {
			return p, errors.New("write it like http://ehr.example.org:8080/health")
		}
		if p.URL.User != nil {
			return p, errors.New("all users can read a probe: one that needs a password must be a command")
		}
		p.Port, err = port(cmp.Or(p.URL.Port(), "80"))
	case "https":
		err = errors.New("a probe with TLS must be a command, which has its own trust settings")
	default:
		err = errors.New("write it as " + ProbeForms)
	}
	return p, err
}

func port(text string) (uint16, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return 0, errors.New("a port is a number from 1 to 65535")
	}
	return uint16(n), nil
}

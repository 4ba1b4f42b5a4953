// Package drill defines a drill's request, its result and its schedule. It does no I/O and has no clock.
//
// A drill runs a fork of a guest's replica on an isolated network, and uses probes to check that its application
// responds.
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
	// DefaultTimeout is the default time limit of a drill.
	DefaultTimeout = 5 * time.Minute
	maxTimeout     = 6 * time.Hour
	// A drill's buffer defaults to a quarter of the guest's memory, and at least defaultBuffer. In bytes.
	defaultBuffer, minBuffer, maxBuffer = 256 << 20, 1 << 20, 1 << 40
	maxProbes                           = 8
	maxProbeLength                      = 200 // bytes
	maxQuoted                           = 60  // bytes of an input that an error quotes
)

// ProbeForms describes the syntax of probes.
const ProbeForms = "tcp:PORT, http://HOST[:PORT]/PATH or command:NAME"

// Request describes a drill to run.
type Request struct {
	// Address is the guest's IPv4 address on its NIC, with the prefix length: 10.0.0.5/24.
	Address string `json:"address"`
	Card    int    `json:"card,omitempty"`
	// From is the source address of the probes. It defaults to the first one in that network that is not the guest's.
	From string `json:"from,omitempty"`
	// Probes are tried in order, each until it succeeds. See ProbeForms.
	Probes         []string `json:"probes"`
	TimeoutSeconds int64    `json:"timeout_seconds,omitempty"` // for the whole drill; 0 means DefaultTimeout
	// RoomBytes is how much the guest may overwrite during the drill, and also how much the fork may write to its disks.
	RoomBytes int64 `json:"room_bytes,omitempty"`
	// CompareSeconds is how long, after the probes, a fork receives the same frames as the guest, and their responses
	// are compared. 0 disables that.
	CompareSeconds int64 `json:"compare_seconds,omitempty"`
}

// Setup is a Request that has been validated for a guest, with the defaults filled in.
type Setup struct {
	Guest     netip.Addr
	From      netip.Prefix
	Probes    []Probe
	RoomBytes int64
	// MemoryBytes is the maximum host memory that the drill uses.
	MemoryBytes uint64
}

// Probe is one check of the fork. Either Command or Port is set. An HTTP probe has URL as well as Port.
type Probe struct {
	Text    string // as it was written
	Port    uint16
	URL     *url.URL
	Command string // its name in the host's configuration
}

// Timeout returns the drill's time limit.
func (r Request) Timeout() time.Duration {
	return cmp.Or(time.Duration(r.TimeoutSeconds)*time.Second, DefaultTimeout)
}

// Compare returns how long responses are compared.
func (r Request) Compare() time.Duration { return time.Duration(r.CompareSeconds) * time.Second }

// For validates the request for a guest.
func (r Request) For(spec raftstate.Spec) (s Setup, err error) {
	switch {
	case len(spec.Nets) == 0:
		return s, errors.New("the guest has no NIC, so no probe could reach it")
	case r.Card < 0 || r.Card >= len(spec.Nets):
		return s, fmt.Errorf("NIC %d not found: the guest has NICs 0 to %d", r.Card, len(spec.Nets)-1)
	case len(r.Probes) == 0 || len(r.Probes) > maxProbes:
		return s, fmt.Errorf("specify 1 to %d probes, each as %s", maxProbes, ProbeForms)
	case r.TimeoutSeconds < 0 || r.TimeoutSeconds > int64(maxTimeout/time.Second):
		return s, fmt.Errorf("a drill may take from 1 s to %d hours, not %d s", maxTimeout/time.Hour, r.TimeoutSeconds)
	case r.CompareSeconds < 0 || r.CompareSeconds >= int64(r.Timeout()/time.Second):
		return s, fmt.Errorf("responses can't be compared for %d s in a drill limited to %v: shorten the comparison, or raise the limit", r.CompareSeconds, r.Timeout())
	case r.RoomBytes != 0 && (r.RoomBytes < minBuffer || r.RoomBytes > maxBuffer):
		return s, fmt.Errorf("a drill's buffer must be between 1 MiB and 1 TiB, not %d bytes", r.RoomBytes)
	}
	if s.Guest, s.From, err = addresses(r.Address, r.From); err != nil {
		return s, err
	}
	for _, text := range r.Probes {
		p, err := parseProbe(text)
		if err != nil {
			return s, fmt.Errorf("the probe %q: %w", textfmt.Short(text, maxQuoted), err)
		}
		s.Probes = append(s.Probes, p)
	}
	s.RoomBytes = cmp.Or(r.RoomBytes, DefaultRoom(spec))
	s.MemoryBytes = spec.MemoryBytes + 2*uint64(s.RoomBytes)
	if r.CompareSeconds > 0 {
		s.MemoryBytes += ipc.MaxCompareBytes
	}
	return s, nil
}

// DefaultRoom returns the default of Request.RoomBytes.
func DefaultRoom(spec raftstate.Spec) int64 { return max(int64(spec.MemoryBytes/4), defaultBuffer) }

// addresses parses the guest's address and the source address of the probes.
func addresses(address, from string) (guest netip.Addr, neighbour netip.Prefix, err error) {
	network, err := netip.ParsePrefix(address)
	if err != nil || !network.Addr().Is4() || network.Bits() < 1 || network.Bits() > 30 || !isHostAddress(network, network.Addr()) {
		return guest, neighbour, fmt.Errorf("%q is not the guest's IPv4 address with its network, like 10.0.0.5/24", textfmt.Short(address, maxQuoted))
	}
	guest = network.Addr()
	other := network.Masked().Addr().Next()
	if other == guest {
		other = other.Next()
	}
	if from != "" {
		if other, err = netip.ParseAddr(from); err != nil || other == guest || !isHostAddress(network, other) {
			return guest, neighbour, fmt.Errorf("probes can't come from %q: specify an address in %v other than the guest's", textfmt.Short(from, maxQuoted), network.Masked())
		}
	}
	return guest, netip.PrefixFrom(other, network.Bits()), nil
}

// isHostAddress reports whether a is a valid unicast address in the network, which excludes the first and the last one.
func isHostAddress(network netip.Prefix, a netip.Addr) bool {
	return (a.IsGlobalUnicast() || a.IsLinkLocalUnicast()) && network.Contains(a.Prev()) && network.Contains(a.Next())
}

func parseProbe(text string) (p Probe, err error) {
	if len(text) > maxProbeLength || textfmt.Text(text) != text {
		return p, fmt.Errorf("it is longer than %d bytes or has unprintable characters", maxProbeLength)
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

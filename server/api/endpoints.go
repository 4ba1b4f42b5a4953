package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Endpoint is a member's api_address, as others reach it.
type Endpoint struct {
	Name    string `json:"name"`
	Address string `json:"address"` // like 10.77.1.1:7702
}

const (
	// endpointKind is the kind of the documents that hold each member's api_address, named after the member.
	endpointKind = "api-address"
	// announceInterval is the time between attempts to publish this member's address.
	announceInterval = 5 * time.Second
	announceTimeout  = 10 * time.Second
)

// addressSyntax matches a host and port. Addresses come from other members, and end up in headers and links.
var addressSyntax = regexp.MustCompile(`^([0-9A-Za-z.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$`)

// Endpoints returns the endpoints of all members, sorted by name, so that a client can switch to another if its member
// dies.
func (s *Server) Endpoints() []Endpoint { return listEndpoints(s.d.Node()) }

func listEndpoints(n *consensus.Node) (all []Endpoint) {
	for _, m := range n.Members() {
		d := Endpoint{Name: m.Name}
		if json.Unmarshal(n.Document(endpointKind, m.Name).Body, &d) == nil && d.Name == m.Name && addressSyntax.MatchString(d.Address) {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Endpoint) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Announce publishes this member's api_address in the background, retrying until it succeeds. A wildcard host is
// replaced by that of clusterAddress. An empty address withdraws the published one.
func (s *Server) Announce(address, clusterAddress string) {
	d := Endpoint{Name: s.d.Name()}
	if address != "" {
		d.Address = advertisedAddress(address, clusterAddress)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.wg.Go(func() { <-s.ended; cancel() })
	s.wg.Go(func() {
		lastErr := ""
		for {
			known, err := announce(ctx, d, s.d.Node())
			if known {
				return
			}
			if err != nil && err.Error() != lastErr {
				lastErr = err.Error()
				s.log.Info("other members don't know this one's api_address yet", zap.Error(err))
			}
			if !throttle.Sleep(ctx, announceInterval) {
				return
			}
		}
	})
}

// announce posts the endpoint to the document store, if that is writable now. It reports whether the document is up to
// date.
func announce(ctx context.Context, d Endpoint, n *consensus.Node) (known bool, err error) {
	old := n.Document(endpointKind, d.Name)
	var was Endpoint
	if _ = json.Unmarshal(old.Body, &was); was.Address == d.Address {
		return true, nil
	}
	if level, _ := n.Level(); level < 2 || !n.Current() { // documents need level 2
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	if d.Address == "" {
		err = n.Post(ctx, old, nil, "")
	} else {
		err = n.Post(ctx, old, d, "")
	}
	return err == nil, err
}

func advertisedAddress(address, clusterAddress string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		if host, _, err = net.SplitHostPort(clusterAddress); err != nil {
			return address
		}
	}
	return net.JoinHostPort(host, port)
}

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

// Endpoint is where a member answers over TLS: its api_address, as others reach it.
type Endpoint struct {
	Name    string `json:"name"`
	Address string `json:"address"` // like 10.77.1.1:7702
}

const (
	// doorKind is of the documents that tell members' api_address, each under the member's name.
	doorKind = "api-address"
	// announceEvery is how often a member tries until the others know its own.
	announceEvery = 5 * time.Second
	announceFor   = 10 * time.Second
)

// doorSyntax is that of a host and a port. Addresses stand in headers and links of pages, and another member has said them.
var doorSyntax = regexp.MustCompile(`^([0-9A-Za-z.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$`)

// Endpoints are those of all members, by name, so that whoever talks to one that dies can go on with another one.
func (s *Server) Endpoints() []Endpoint { return doors(s.d.Node()) }

func doors(n *consensus.Node) (all []Endpoint) {
	for _, m := range n.Members() {
		d := Endpoint{Name: m.Name}
		if json.Unmarshal(n.Document(doorKind, m.Name).Body, &d) == nil && d.Name == m.Name && doorSyntax.MatchString(d.Address) {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b Endpoint) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Announce has all members know this one's api_address, as soon as they can. An address that means any of the machine's stands for the one
// by which the other members reach it. Without an address they forget the one that there was.
func (s *Server) Announce(address, clusterAddress string) {
	d := Endpoint{Name: s.d.Name()}
	if address != "" {
		d.Address = reachable(address, clusterAddress)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.wg.Go(func() { <-s.ended; cancel() })
	s.wg.Go(func() {
		told := ""
		for {
			known, err := announce(ctx, d, s.d.Node())
			if known {
				return
			}
			if err != nil && err.Error() != told {
				told = err.Error()
				s.log.Info("other members don't know this one's api_address yet", zap.Error(err))
			}
			if !throttle.Sleep(ctx, announceEvery) {
				return
			}
		}
	})
}

// announce has the document store say what the door is, if it can be changed now.
func announce(ctx context.Context, d Endpoint, n *consensus.Node) (known bool, err error) {
	old := n.Document(doorKind, d.Name)
	var was Endpoint
	if _ = json.Unmarshal(old.Body, &was); was.Address == d.Address {
		return true, nil
	}
	if level, _ := n.Level(); level < 2 || !n.Current() { // documents need level 2
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, announceFor)
	defer cancel()
	if d.Address == "" {
		err = n.Post(ctx, old, nil, "")
	} else {
		err = n.Post(ctx, old, d, "")
	}
	return err == nil, err
}

func reachable(address, clusterAddress string) string {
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

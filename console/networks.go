package console

import (
	"context"
	"net/http"
)

// Network is a bridge, or a VLAN on it, that guests use: GET /api/v1/networks.
type Network struct {
	Name   string        `json:"name"` // such as "lan/20"
	Bridge string        `json:"bridge"`
	VLAN   int           `json:"vlan,omitempty"`
	Guests []string      `json:"guests"`
	Hosts  []NetworkHost `json:"hosts"` // of those guests
}

// NetworkHost reports whether a host reaches a network.
type NetworkHost struct {
	Host  string       `json:"host"`
	State NetworkState `json:"state"`
	Text  string       `json:"text,omitempty"`
}

// NetworkState is the result of a host's network tests.
type NetworkState string

// The states.
const (
	NetworkReachable  NetworkState = "reachable" // test frames or other traffic arrive
	NetworkFailing    NetworkState = "failing"
	NetworkUnverified NetworkState = "unverified"
)

// Networks lists the guests' networks by bridge and VLAN.
func (c *Client) Networks(ctx context.Context) ([]Network, error) {
	all, err := call[[]Network](ctx, c, http.MethodGet, "/networks", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

package preflight

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// What can't be measured is refused before anybody is asked.
func TestLinkMeasurementRefuses(t *testing.T) {
	cfg := &config.Config{Name: "a", ReplicationAddresses: []string{"127.0.0.1"}}
	for what, c := range map[string]struct {
		role     pki.Role
		host     string
		link     int
		wantText string
	}{
		"by a witness":      {pki.RoleWitness, "b", 0, "a witness has no replication links"},
		"to itself":         {pki.RoleHost, "a", 0, "a is this host"},
		"a link below 0":    {pki.RoleHost, "b", -1, "link -1 not found: a has 1"},
		"one link too many": {pki.RoleHost, "b", 1, "link 1 not found: a has 1"},
	} {
		_, err := New(Deps{Config: cfg, Role: c.role}).MeasureLink(t.Context(), c.host, c.link)
		if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Another host learns why this one does not listen. Measurements that are over leave their place to others.
func TestListenRefuses(t *testing.T) {
	s := New(Deps{Config: &config.Config{Name: "a", ReplicationAddresses: []string{"no address"}}, Role: pki.RoleHost})
	refused := func(link int, wantText string) {
		t.Helper()
		body, err := json.Marshal(measureRequest{Link: link})
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Listen(t.Context(), pki.Peer{Name: "b"}, body)
		var remote *rpc.RPCError
		if !errors.As(err, &remote) || remote.Code != "refused" || !strings.Contains(err.Error(), wantText) {
			t.Errorf("link %d: %v, want %q", link, err, wantText)
		}
	}
	refused(1, "a has 1 replication links, but b has more")
	for range maxMeasurements + 1 {
		refused(0, "can't listen on its link 0") // each time: none of them has kept its place
	}
	s.open.Store(maxMeasurements)
	refused(0, "is already measuring 16 links")
	if n := s.open.Load(); n != maxMeasurements {
		t.Errorf("%d links are measured after a rejection", n)
	}
}

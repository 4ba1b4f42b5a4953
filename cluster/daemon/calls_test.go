package daemon

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
)

// The roles that may make each call. Every new call must be added here too.
var asked = map[string]string{
	"host":     "host witness", // what runs there
	"hearsay":  "host witness", // what another member has reported about that
	"order":    "host witness", // an operator's operation, which may have been submitted to a witness
	"agent":    "host witness", // the same, for the agent in a guest
	"console":  "host witness", // what a guest has written
	"screen":   "host witness", // what it shows; input for it
	"type":     "host witness", // what an operator types there
	"hold":     "host witness", // whether it could hold a copy of a guest
	"images":   "host witness", // whether it has a guest's first disks
	"volumes":  "host witness", // to purge or give up a storage, signed by an administrator
	"storage":  "host witness", // its storage directories and what uses them
	"disk-job": "host witness", // an operator's restore, clone or snapshot
	"events":   "host witness", // a page of its event log
	"survey":   "host witness",
	"support":  "host witness", // its logs and configuration, without secrets

	"support-guest-data": "host witness", // for administrators, and logged

	"clock": "host witness",
	"gauge": "host", // to measure a replication link

	"test-frames": "host", "missed-frames": "host",
	"key-status":  "host witness",
	"key-secrets": "host", // a witness holds no encryption keys

	"refresh-tracking": "host",
	"site-report":      "host witness",

	"files-open":     "host witness",
	"files-read":     "host witness",
	"image-read":     "host", // a witness stores no images
	"image-progress": "host witness",

	"contacts": "host witness",
	"renew":    "host witness", // a certificate, for the caller only
	"propose":  "host witness", // a log entry; consensus authorizes it by its signer
	"raft":     "host witness",
	"barrier":  "host witness",

	"seal-heads":   "host witness", // of the logs that it holds
	"seal-records": "host witness",
	"seal-confirm": "host witness", // an auditor's archive
	"seal-accept":  "host witness", // an operator's decision on another member's log

	"chronicle": "host witness", // how it saw guests
	"compared":  "host witness", // how they stand to their objectives
	"load":      "host witness", // of all hosts and guests, for a member that cannot reach them
	"series":    "host witness", // what it knows of the load of a guest or a host

	"backup-directory": "host witness", // whether it can have backups there
	"backup-survey":    "host witness", // its free space, and the guests with backups in it
	"backup-mount":     "host witness", // where that directory is mounted

	"stop-task": "host witness", // an operator stops an operation that the called member has accepted
}

// Every call between members is made by every kind of caller, including a revoked member, a member of another cluster,
// and an unauthenticated client.
func TestWhoMayCall(t *testing.T) {
	a := pkitest.Found(t, "a")
	port, err := rpc.Listen("127.0.0.1:0", a.Identity, a.Issuer, func(p pki.Peer) error {
		if p.Name == "revoked" {
			return errors.New("it was revoked")
		}
		return nil
	}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	address := port.Addr().String()
	joined := func(name string, role pki.Role) *pki.Identity { return a.Join(t, address, name, role) }
	callers := map[string]*pki.Identity{"host": joined("host", pki.RoleHost), "witness": joined("witness", pki.RoleWitness), "revoked": joined("revoked", pki.RoleHost), "stranger": pkitest.Found(t, "host").Identity}

	calls := (&Daemon{}).calls()
	for name, h := range (&consensus.Node{}).Handlers() {
		calls = append(calls, call{name, everyMember, h})
	}
	for i, c := range calls {
		if _, decided := asked[c.name]; !decided {
			t.Errorf("%q is new: decide in the table who may ask it", c.name)
		}
		calls[i].Handler = func(_ context.Context, from pki.Peer, _ []byte) (any, error) { return c.name + " by " + from.Name, nil }
	}
	defer port.Serve(handlers(calls)).Close()
	for name, want := range asked {
		if !slices.ContainsFunc(calls, func(c call) bool { return c.name == name }) {
			t.Errorf("there is no call %q any more", name)
		}
		for caller, id := range callers {
			client := rpc.NewClient(id)
			var got string
			err := client.Call(t.Context(), rpc.At("a", address), name, struct{}{}, &got)
			client.Close()
			if may := slices.Contains(strings.Fields(want), caller); may != (err == nil) || may && got != name+" by "+caller {
				t.Errorf("%q by a %s: %q, %v", name, caller, got, err)
			}
		}
	}
}

package discovery

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/pki/pkitest"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// A member that is not found is named only for as long as it is one.
func TestUnmetMembersAreMembers(t *testing.T) {
	a := pkitest.Found(t, "a")
	const unreachable = "127.0.0.1:1"
	table, err := addressbook.Open(filepath.Join(a.Dir, "contacts.json"), a.Identity, unreachable, unreachable)
	if err != nil {
		t.Fatal(err)
	}
	a.Cluster.Seeds = []pki.Seed{{Name: "b", ClusterAddress: unreachable, GossipAddress: unreachable}}
	ctx, cancel := context.WithCancel(t.Context())
	f := New(Deps{
		Config: &config.Config{Name: "a", ClusterAddress: unreachable}, Identity: a.Identity, Cluster: a.Cluster, Addresses: table,
		Client: rpc.NewClient(a.Identity), Log: zap.NewNop(), Tasks: taskgroup.New(ctx),
	})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f.announceLoop()
	}()
	defer func() { cancel(); <-ended }()
	until := func(want ...string) {
		t.Helper()
		for begun := time.Now(); !slices.Equal(f.Unmet(), want); time.Sleep(10 * time.Millisecond) {
			if time.Since(begun) > time.Minute {
				t.Fatalf("%v are not found, want %v", f.Unmet(), want)
			}
		}
	}
	until("b")
	f.mu.Lock()
	f.p.Cluster.Seeds = nil
	f.mu.Unlock()
	until()
}

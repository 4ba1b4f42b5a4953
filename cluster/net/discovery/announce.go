package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A daemon announces its addresses to each member, and learns from each which others have moved. It retries until it
// has reached them all. After that it stays passive: a member must restart to move, and then announces itself.

const (
	minAnnounceBackoff = time.Second // initial pause between rounds while a member is unreached
	maxAnnounceBackoff = 30 * time.Second
	announceTimeout    = 2 * time.Second // per call
	// announceHelpers is how many members that were already reached are queried again in a round.
	announceHelpers = 3
)

// announceLoop runs announcement rounds while any member is unreached.
func (f *Discovery) announceLoop() {
	met := map[string]uint64{} // member name to the number of our contact record that it has received
	wait := minAnnounceBackoff
	for f.p.Tasks.Context().Err() == nil {
		if len(f.missing(met)) > 0 && f.announceRound(met) {
			wait = minAnnounceBackoff
		}
		missing := f.missing(met) // also shrinks when a member is removed from the cluster
		f.unreached.Store(&missing)
		if len(missing) == 0 {
			wait = minAnnounceBackoff
			throttle.Sleep(f.p.Tasks.Context(), rejoinInterval)
			continue
		}
		throttle.Sleep(f.p.Tasks.Context(), wait)
		wait = min(2*wait, maxAnnounceBackoff)
	}
}

// Unmet returns the members that have not responded at any address since this daemon started.
func (f *Discovery) Unmet() []string {
	if names := f.unreached.Load(); names != nil {
		return *names
	}
	return nil
}

// missing returns the members that do not know this member's addresses yet.
func (f *Discovery) missing(met map[string]uint64) (names []string) {
	for _, m := range f.Others() {
		if met[m.Name] != f.p.Addresses.Number() {
			names = append(names, m.Name)
		}
	}
	return names
}

// announceRound queries every unreached member, and a few others that may know their addresses. It reports whether it
// made progress.
func (f *Discovery) announceRound(met map[string]uint64) (news bool) {
	q, err := f.p.Addresses.NewQuery()
	if err != nil {
		f.p.Log.Error("announce this member's addresses", zap.Error(err))
		return false
	}
	number, helpers := f.p.Addresses.Number(), announceHelpers
	var mu sync.Mutex
	var wg sync.WaitGroup
	// ask queries the named member at an address, or any member there if name is "". It reports whether there was a
	// response.
	ask := func(name, address string) bool {
		ctx, cancel := context.WithTimeout(f.p.Tasks.Context(), announceTimeout)
		defer cancel()
		var a addressbook.Response
		err := f.node.Load().ObserveError(rpc.At(name, address), f.p.Client.Query(ctx, rpc.At(name, address), "contacts", q, &a))
		if errors.Is(err, rpc.ErrNotSent) || ctx.Err() != nil {
			return false
		}
		fresh, err := f.p.Addresses.Learn(a)
		if err != nil {
			f.p.Log.Debug("invalid addresses", zap.String("from", address), zap.Error(err))
		}
		mu.Lock()
		defer mu.Unlock()
		if name = cmp.Or(a.Name, name); name != "" {
			news = news || fresh || met[name] != number
			met[name] = number
		}
		return true
	}
	others := f.Others()
	for _, i := range rand.Perm(len(others)) {
		m := others[i]
		mu.Lock()
		known := met[m.Name] == number
		mu.Unlock()
		if known && helpers == 0 {
			continue
		}
		if known {
			helpers--
		}
		wg.Go(func() {
			if !ask(m.Name, m.ClusterAddress) && m.ClusterAddress != f.p.Config.ClusterAddress {
				ask("", m.ClusterAddress) // another member may have its address now
			}
		})
	}
	for _, address := range f.p.Config.Peers {
		if address != f.p.Config.ClusterAddress {
			wg.Go(func() { ask("", address) })
		}
	}
	wg.Wait()
	return news || f.p.Addresses.Number() != number // a member knew a newer record of this one
}

// Answer handles another member's announcement.
func (f *Discovery) Answer(_ context.Context, who pki.Peer, body []byte) (any, error) {
	var q addressbook.Query
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	was := f.p.Addresses.ClusterAddress(who.Name)
	a, err := f.p.Addresses.Reply(q)
	if is := f.p.Addresses.ClusterAddress(who.Name); was != "" && is != was {
		f.verifyMove(who, was, is)
	}
	return a, err
}

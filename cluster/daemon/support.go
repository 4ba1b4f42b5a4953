package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Support returns a member's part of a support bundle. It needs no quorum.
func (d *Daemon) Support(ctx context.Context, member string) (part hostinfo.Support, err error) {
	if member == d.name {
		return support.Collect(ctx, d.cfg, d.version, d.recentLog.Bytes(), d.supervisors.Processes()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, support.Timeout+10*time.Second)
	defer cancel()
	err = d.peers.Ask(ctx, member, support.Call, struct{}{}, &part)
	return part, err
}

func (d *Daemon) answerSupport(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	return d.Support(ctx, d.name)
}

type guestDataRequest struct {
	Guest    string `json:"guest"`
	Operator string `json:"operator"`
}

var guestDataCall = operations.Call[guestDataRequest]{
	Name: support.GuestDataCall, Roles: func(guestDataRequest) []auth.Role { return []auth.Role{auth.Administrator} },
}

// SupportGuestData collects a guest's data for a support bundle from all its hosts, since it may have crashed on
// another than its primary. The caller has logged the operation.
func (d *Daemon) SupportGuestData(ctx context.Context, a raftstate.Assignment, operator string) hostinfo.Support {
	ctx, cancel := context.WithTimeout(ctx, support.Timeout+10*time.Second)
	defer cancel()
	parts := make([]hostinfo.Support, len(a.Spec.Hosts))
	var wg sync.WaitGroup
	for i, host := range a.Spec.Hosts {
		wg.Go(func() {
			if host == d.name {
				parts[i] = d.guestData(ctx, a)
			} else if err := guestDataCall.Send(ctx, d.signatures, d.peers.Command, host, guestDataRequest{a.Guest, operator}, &parts[i]); err != nil {
				parts[i].Missing = []string{err.Error()}
			}
		})
	}
	wg.Wait()
	all := hostinfo.Support{Files: []hostinfo.SupportFile{}}
	for i, host := range a.Spec.Hosts {
		for _, f := range parts[i].Files {
			f.Name = host + "." + f.Name
			all.Files = append(all.Files, f)
		}
		for _, what := range parts[i].Missing {
			all.Missing = append(all.Missing, host+": "+what)
		}
	}
	return all
}

func (d *Daemon) guestData(ctx context.Context, a raftstate.Assignment) hostinfo.Support {
	return support.GuestData(ctx, d.cfg, a.Guest, a.Spec.Screen, d.supervisors.Processes())
}

func (d *Daemon) answerGuestData(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	q, giver, err := guestDataCall.Receive(d.signatures, from, body)
	if err != nil {
		return nil, err
	}
	a, err := d.node.Find(q.Guest)
	if err != nil {
		return nil, err
	}
	if err := d.operators.RecordFor(ctx, giver, a.Guest, support.GuestDataCall, map[string]any{}, true); err != nil {
		return nil, err
	}
	return d.guestData(ctx, a), nil
}

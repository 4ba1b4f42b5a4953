package daemon

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// Support returns a member's part of a support bundle. It needs no quorum.
func (d *Daemon) Support(ctx context.Context, member string) (part hostinfo.Support, err error) {
	if member == d.name {
		return support.Collect(ctx, d.cfg, d.version, d.recentLog.Bytes()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, support.Time+10*time.Second)
	defer cancel()
	err = d.peers.Ask(ctx, member, support.Call, struct{}{}, &part)
	return part, err
}

func (d *Daemon) answerSupport(ctx context.Context, _ pki.Peer, _ []byte) (any, error) {
	return d.Support(ctx, d.name)
}

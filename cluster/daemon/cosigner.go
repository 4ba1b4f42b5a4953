package daemon

import (
	"net/http"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/pki"
)

func (d *Daemon) newCosigner() *cosign.Cosigner {
	p := cosign.Deps{
		Cluster: d.cluster.ID, Member: d.name, Dir: d.cfg.SealedDir(), KeyDir: d.cfg.PKIDir(), Log: d.log.Named("seal"), Timing: cosign.DefaultTiming,
		EventLog: d.cfg.EventLog(), Events: d.audit, History: d.events, Reports: d.cfg.AvailabilityDir(), Months: observer.MonthsKept,
		Ask: d.peers.Ask, Overseers: d.node.Monitors,
		Others: func() []cosign.Peer { return sealers(d.name, d.node.Members(), d.gossip.State) },
	}
	if key, err := seal.ParseKey(d.cfg.Events.WitnessKey); err == nil { // fails only if no key is set: the configuration was validated
		p.Outside = &cosign.Outside{URL: d.cfg.Events.WitnessURL, Key: key, Client: &http.Client{
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: pki.ExternalConfig(nil, ""), DisableKeepAlives: true},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}}
	}
	return cosign.New(p)
}

// sealers returns the other members, all of which seal logs.
func sealers(self string, members []consensus.Member, state func(name string) gossip.State) (all []cosign.Peer) {
	for _, m := range members {
		if m.Name != self {
			all = append(all, cosign.Peer{Name: m.Name, Alive: state(m.Name) == gossip.Alive})
		}
	}
	return all
}

// Cosigner returns the component that holds the sealed logs of all members.
func (d *Daemon) Cosigner() *cosign.Cosigner { return d.cosigner }

package alarmrules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/peers"
)

// pairsNamed is how many pairs of hosts an alarm describes.
const pairsNamed = 3

// missingVLANs raises one alarm for each network that loses test frames. It has no host, so that it stays the same
// alarm when the faulty one becomes known.
func missingVLANs(hosts map[string]peers.HostInfo) (all []alarms.Alarm) {
	failures := map[string][]string{}
	for host, info := range hosts {
		for name, n := range info.Networks {
			for peer, r := range n.Peers {
				theirs := hosts[peer].Networks[name].Peers[host]
				if knowsMore := r == diagnosis.Separated && theirs.Fails() && theirs != r; r.Fails() && !knowsMore {
					failures[name] = append(failures[name], r.Text(name, host, peer))
				}
			}
		}
	}
	for name, texts := range failures {
		slices.Sort(texts)
		if texts = slices.Compact(texts); len(texts) > pairsNamed {
			texts = append(texts[:pairsNamed], fmt.Sprintf("%d pairs of hosts are affected", len(texts)))
		}
		all = append(all, raise(alarms.Alarm{Code: alarms.VLANMissing, Subject: name}, strings.Join(texts, "; "), diagnosis.ReachRemedy).WithSeparator("; "))
	}
	return all
}

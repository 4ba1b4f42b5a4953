package web

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/console"
)

func viewNetworks(v *pageRequest) (*view, error) {
	all, err := cachedGet[[]console.Network](v, "/networks")
	if err != nil {
		return nil, err
	}
	failing := 0
	for _, n := range all {
		failing += b2i(slices.ContainsFunc(n.Hosts, func(h console.NetworkHost) bool { return h.State == console.NetworkFailing }))
	}
	o := &view{Heading: "Guests use " + countOrNo(len(all), "network", "networks"), Lead: "A guest's hosts exchange test frames in each of its networks.", Body: all}
	if failing > 0 {
		o.Heading, o.Tone = count(failing, "network is", "networks are")+" failing on a host", toneCritical
		o.Lead = "Check the bridge and its cable, and " + diagnosis.ReachRemedy + "."
	}
	return o, nil
}

package paircheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/qualify"
)

var (
	linkQuestion      = qualify.Question{ID: "pair.link", Area: areaLinks, Title: "Link"}
	mtuQuestion       = qualify.Question{ID: "pair.link.mtu", Area: areaLinks, Title: "MTU"}
	roundTripQuestion = qualify.Question{ID: "pair.link.round-trip", Area: areaLinks, Title: "Round trip"}
	linkRateQuestion  = qualify.Question{ID: "pair.link.rate", Area: areaLinks, Title: "Rate"}
	linksQuestion     = qualify.Question{ID: "pair.links", Area: areaLinks, Title: "Second link"}
)

const (
	// roundTripGoodMs is the target for the round-trip time, which is added to every reply of a protected guest.
	roundTripGoodMs = 1
	// linkGoodBytes is the bytes per second of a 1 Gbit/s link, less a margin for other traffic.
	linkGoodBytes = 80e6
)

// evaluateLink checks a single link.
func evaluateLink(a, b *console.Survey, g *console.LinkGauge) []qualify.Check {
	of := func(q qualify.Question) qualify.Question {
		q.Title = fmt.Sprintf("%s of link %d", q.Title, g.Link)
		return q
	}
	link := linkQuestion
	link.Title = fmt.Sprintf("Link %d", g.Link)
	ends := fmt.Sprintf("%s of %s and %s of %s", interfaceName(a, g.Link), a.Host, interfaceName(b, g.Link), b.Host)
	if g.Problem != "" {
		return []qualify.Check{link.Failed(fmt.Sprintf("from %s to %s: %s", g.From, g.To, g.Problem),
			fmt.Sprintf("Check the cables, switch and firewall between %s: the TCP ports of replication_ports must be open. Each link needs its own subnet containing both of its addresses.", ends))}
	}
	var checks []qualify.Check
	if g.By != "" {
		checks = append(checks, link.Failed(fmt.Sprintf("traffic to %s is routed through %s instead of %s", g.To, g.By, g.From),
			"Put the two addresses of each link in a separate subnet."))
	} else {
		checks = append(checks, link.Passed(fmt.Sprintf("%s and %s reach each other", g.From, g.To)))
	}
	return append(checks, evaluateMTU(of(mtuQuestion), a, b, g, ends), evaluateRoundTrip(of(roundTripQuestion), g.RoundTrip, max(a.SilenceMs, b.SilenceMs)), evaluateRate(of(linkRateQuestion), g))
}

// interfaceName describes a host's interface on a link.
func interfaceName(s *console.Survey, link int) string {
	if link >= len(s.Links) {
		return "no interface"
	}
	if l := s.Links[link]; l.Interface != "" {
		return l.Interface
	}
	return "the missing interface with " + s.Links[link].Address
}

func evaluateMTU(q qualify.Question, a, b *console.Survey, g *console.LinkGauge, ends string) qualify.Check {
	advice := fmt.Sprintf("Set the same MTU on %s, and on every switch and tunnel between them.", ends)
	if g.PacketBytes < g.MTU {
		return q.Failed(fmt.Sprintf("packets larger than %d bytes are dropped in transit, but the interfaces send up to %d", g.PacketBytes, g.MTU), advice)
	}
	if g.Link < len(a.Links) && g.Link < len(b.Links) && a.Links[g.Link].MTU != b.Links[g.Link].MTU {
		return q.Warning(fmt.Sprintf("%d bytes at %s, %d at %s: the smaller one is used", a.Links[g.Link].MTU, a.Host, b.Links[g.Link].MTU, b.Host), advice)
	}
	return q.Passed(fmt.Sprintf("packets of %d bytes pass in both directions", g.PacketBytes))
}

func evaluateRoundTrip(q qualify.Question, t hostinfo.Times, silenceMs float64) qualify.Check {
	seen := formatTimes(t)
	f := figure("round trip", t, roundTripGoodMs)
	switch {
	case t.P50 > silenceMs/2:
		return q.Failed(fmt.Sprintf("%s: a host that does not respond for %s is considered failed", seen, duration(silenceMs)),
			"Find the cause of the latency, use a link without routers, or raise timeouts.silence on both hosts.").With(f)
	case t.P50 > roundTripGoodMs:
		return q.Warning(seen+": every reply of a protected guest takes that much longer", "Use a direct link between the hosts, or one with fewer switches and no router.").With(f)
	}
	return q.Passed(seen).With(f)
}

func evaluateRate(q qualify.Question, g *console.LinkGauge) qualify.Check {
	const mega = 1e6
	target := linkGoodBytes / mega
	slower := min(g.OutBytes, g.InBytes)
	seen := fmt.Sprintf("%.0f MB/s outbound, %.0f MB/s inbound", g.OutBytes/mega, g.InBytes/mega)
	f := qualify.Figure{Name: "slower direction", Unit: "MB/s", Value: slower / mega, Target: &target, AtLeast: true}
	if slower < linkGoodBytes {
		return q.Warning(fmt.Sprintf("%s: the initial sync of a 64 GiB guest takes at least %.0f minutes", seen, float64(64<<30)/slower/60),
			"Check the negotiated speed (ethtool) and other traffic on the link. Write-intensive guests need 10 Gbit/s.").With(f)
	}
	return q.Passed(seen).With(f)
}

// evaluateLinks checks the links as a set.
func evaluateLinks(a, b *console.Survey, measurements []console.LinkGauge) []qualify.Check {
	works := 0
	for _, g := range measurements {
		if carriesCheckpoints(g) {
			works++
		}
	}
	switch {
	case len(a.Links) != len(b.Links):
		return []qualify.Check{linksQuestion.Failed(fmt.Sprintf("%s has %d replication links, %s %d", a.Host, len(a.Links), b.Host, len(b.Links)),
			"List the same links in the same order in replication_addresses on both hosts, and restart the daemons.")}
	case works > 1:
		return []qualify.Check{linksQuestion.Passed(fmt.Sprintf("%d links work, and one is enough", works))}
	case len(a.Links) > 1:
		return nil // the failed links have been reported
	}
	return []qualify.Check{linksQuestion.Warning("only one link: if it fails, guests are unprotected until it is repaired",
		"Connect the hosts with a second link, and add its addresses to replication_addresses.")}
}

var bridgeQuestion = qualify.Question{ID: "pair.bridge", Area: areaNetwork, Title: "Common bridge"}

// evaluateNetwork chooses the network for the test guest: wanted, if that is set. Otherwise it prefers one that the
// pair's guests use, then one with an uplink on both hosts, then one that a configuration names. The name in the result
// is empty if there is none.
func evaluateNetwork(a, b *console.Survey, wanted string, used []string) (hostinfo.Network, []qualify.Check) {
	find := func(s *console.Survey, name string) hostinfo.Network {
		for _, n := range s.Networks {
			if n.Name == name {
				return n
			}
		}
		return hostinfo.Network{Name: name, Bridge: name, Missing: true}
	}
	best, points := hostinfo.Network{}, -1
	var lacks []string
	consider := func(name string) {
		here, there := find(a, name), find(b, name)
		if here.Missing || there.Missing {
			for _, m := range []struct {
				host string
				n    hostinfo.Network
			}{{a.Host, here}, {b.Host, there}} {
				if m.n.Missing {
					lack := fmt.Sprintf("%s has no bridge %s", m.host, m.n.Bridge)
					if m.n.Bridge != name {
						lack += ", which is configured as " + name
					}
					lacks = append(lacks, lack)
				}
			}
			return
		}
		n := 0
		if slices.Contains(used, name) {
			n += 4
		}
		if here.Cut == "" && there.Cut == "" {
			n += 2
		}
		if here.Bridge != name || there.Bridge != name {
			n++ // the configuration names it for guests
		}
		if n > points {
			best, points = here, n
		}
	}
	if wanted != "" {
		consider(wanted)
	} else {
		for _, n := range a.Networks {
			consider(n.Name)
		}
	}
	if points < 0 {
		seen := "the hosts have no bridge name in common"
		if len(lacks) > 0 {
			seen += ": " + strings.Join(lacks, "; ")
		}
		return hostinfo.Network{}, []qualify.Check{bridgeQuestion.Failed(seen,
			"Create the missing bridge in the system's network configuration and attach the NIC for guest traffic, or map the name to an existing "+
				"bridge under [bridges] in the host's configuration.").Vital()}
	}
	var cut []string
	for _, s := range []*console.Survey{a, b} {
		if n := find(s, best.Name); n.Cut != "" {
			cut = append(cut, fmt.Sprintf("%s of %s: %s", n.Bridge, s.Host, n.Cut))
		}
	}
	if cut != nil {
		return best, []qualify.Check{bridgeQuestion.Warning(fmt.Sprintf("%s, but %s", best.Name, strings.Join(cut, "; ")),
			"Attach the NIC for guest traffic to the bridge, and connect it to the same switch as the other host.")}
	}
	if there := find(b, best.Name); there.MTU != best.MTU {
		return best, []qualify.Check{bridgeQuestion.Warning(fmt.Sprintf("%s, with an MTU of %d on %s and %d on %s", best.Name, best.MTU, a.Host, there.MTU, b.Host),
			"Set the same MTU on both bridges and their ports: a guest whose MTU exceeds either cannot be protected.")}
	}
	return best, []qualify.Check{bridgeQuestion.Passed("both hosts have " + best.Name)}
}

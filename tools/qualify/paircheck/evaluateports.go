package paircheck

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/qualify"
)

var portsQuestion = qualify.Question{ID: "pair.link.ports", Area: areaLinks, Title: "Replication ports"}

// evaluatePorts checks that each host's replication_ports are reachable from the other.
func evaluatePorts(g *console.LinkGauge) (checks []qualify.Check) {
	if g.Problem != "" {
		return nil // pair.link reports it, and the cause may be a cable
	}
	q := portsQuestion
	q.Title = fmt.Sprintf("%s of link %d", q.Title, g.Link)
	if len(g.Ports) == 0 {
		return []qualify.Check{q.Skipped("a host runs an earlier version, which listens on any TCP port")}
	}
	for _, t := range g.Ports {
		q.Machine = t.Host
		switch {
		case t.Problem != "":
			checks = append(checks, q.Failed(t.Problem, fmt.Sprintf("Check the link's address on %s. If all ports are in use (ss -ltnp), widen replication_ports there.", t.Host)))
		case len(t.Blocked) > 0:
			checks = append(checks, q.Failed(fmt.Sprintf("the other host can't connect to %v of the range %s", t.Blocked, t.Range),
				fmt.Sprintf("Allow TCP ports %s in the firewall of %s, and in any between the hosts. The firewalld service pollux has the default range.", t.Range, t.Host)))
		default:
			checks = append(checks, q.Passed(fmt.Sprintf("the other host connects to %v, the outermost free ports of %s", t.Tried, t.Range)))
		}
	}
	return checks
}

// carriesCheckpoints reports whether a link can protect a guest on either host.
func carriesCheckpoints(g console.LinkGauge) bool {
	return g.Problem == "" && !slices.ContainsFunc(g.Ports, func(t hostinfo.PortTest) bool { return t.Problem != "" || len(t.Blocked) > 0 })
}

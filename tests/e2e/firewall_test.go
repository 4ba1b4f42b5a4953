package e2e

import (
	"encoding/xml"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// shippedPorts returns the ports of the firewalld service as nftables matches. The manual must list the same.
func shippedPorts(t *testing.T) (shipped []string) {
	t.Helper()
	read := func(path string) []byte {
		b, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var service struct {
		Ports []struct {
			Protocol string `xml:"protocol,attr"`
			Port     string `xml:"port,attr"`
		} `xml:"port"`
	}
	if err := xml.Unmarshal(read("packaging/firewalld.xml"), &service); err != nil {
		t.Fatal(err)
	}
	for _, p := range service.Ports {
		shipped = append(shipped, p.Protocol+" dport "+p.Port)
	}
	var documented []string
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]+?) (TCP|UDP|TCP and UDP) \|`).FindAllStringSubmatch(string(read("docs/installation.md")), -1) {
		for protocol := range strings.SplitSeq(strings.ToLower(row[2]), " and ") {
			documented = append(documented, protocol+" dport "+row[1])
		}
	}
	if !slices.Equal(shipped, documented) || !slices.Contains(shipped, "tcp dport "+config.DefaultReplicationPorts) {
		t.Fatalf("the firewalld service has %q, the manual %q, and replication_ports is %s", shipped, documented, config.DefaultReplicationPorts)
	}
	return shipped
}

// Every member drops what is neither a reply nor addressed to a documented port.
func TestDefaultDenyFirewall(t *testing.T) {
	ports := shippedPorts(t)
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, SpareLink: true, Silence: 2 * time.Second})
	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	nft := func(member, rules string) error {
		_, err := stage.Node(member).Exec(t.Context(), rules, "nft", "-f", "-")
		return err
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const chain = "add table inet wall\nadd chain inet wall input { type filter hook input priority 0; policy drop; }\nflush chain inet wall input\n"
	firewall := chain
	for _, match := range append([]string{"ct state established,related", "iifname lo"}, ports...) {
		firewall += "add rule inet wall input " + match + " accept\n"
	}
	if err := nft("w", chain+"add rule inet wall input ct state established accept\n"); err != nil {
		t.Skipf("needs a kernel with nftables and connection tracking, and nft: %v", err)
	}
	for _, member := range []string{"w", "a", "b"} {
		must(nft(member, firewall))
	}
	for _, member := range []string{"w", "a", "b"} { // no connection may predate the firewall
		n := stage.Node(member)
		must(n.KillDaemon(t.Context()))
		<-n.DaemonDone()
		must(n.Start())
	}
	must(stage.AwaitVoters(t.Context()))

	// Qualification finds a range that is only partly open, also on the host where it runs. Without a bridge it starts
	// no guest.
	r := config.Config{}.WithDefaults().Ports()
	must(nft("a", fmt.Sprintf("insert rule inet wall input ip daddr %s tcp dport %d drop", testbed.Spare.Address(1), r.Last)))
	report, _ := qualifyPair(t, stage, "--bridge", "none")
	var results []string
	for _, c := range find(t, report, "pair.link.ports") {
		results = append(results, c.Machine+" "+string(c.Result))
		if c.Result == qualify.Failed && (!strings.Contains(c.Seen, fmt.Sprint([]int{r.Last})) || !strings.Contains(c.Advice, r.String())) {
			t.Errorf("the blocked port or the range is not named: %+v", c)
		}
	}
	if want := []string{"a passed", "b passed", "a failed", "b passed"}; !slices.Equal(results, want) {
		t.Errorf("the ports of the two links: %q, want %q", results, want)
	}
	must(nft("a", firewall))

	// Another program holds all of b's ports. The status says so, and one free port is enough.
	var held []net.Listener
	for port, end := r.First, time.Now().Add(waitLimit); port <= r.Last; {
		l, err := stage.Node("b").Listen(fmt.Sprintf("%s:%d", testbed.Replication.Address(2), port))
		if err != nil { // the link measurement may still be releasing it
			if time.Now().After(end) {
				t.Fatalf("timed out: %v", err)
			}
			time.Sleep(20 * time.Millisecond)
			continue
		}
		t.Cleanup(func() { l.Close() })
		held, port = append(held, l), port+1
	}
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--disk", "size=16M",
		"--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24", "--start")
	s.await("the status named the full range", func(g *console.Guest) bool {
		return g.Primary == "a" && strings.Contains(g.Detail, "no free port in "+r.String()) && strings.Contains(g.Detail, "widen replication_ports")
	})
	held[len(held)/2].Close()
	protectedOn := func(primary string) *console.Guest {
		t.Helper()
		return s.await("the guest was protected with its primary on "+primary, func(g *console.Guest) bool { return g.State == "protected" && g.Primary == primary })
	}
	protectedOn("a")

	// One connection lasts through all that follows.
	s.conn = connect(t, stage)
	s.ask("SET", "key", "value")
	failOver := func(from *console.Guest) *console.Guest {
		t.Helper()
		for _, p := range from.Processes {
			if p.Host == from.Primary {
				must(stage.Node(p.Host).Kill(t.Context(), p.PID))
			}
		}
		return protectedOn(from.Replica)
	}
	s.must("", "switchover")
	failOver(failOver(protectedOn("b")))
	if got := s.ask("GET", "key"); got.Text != "value" {
		t.Errorf("after the failovers: %+v", got)
	}
}

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// siteHost is a machine of one of two sites.
type siteHost struct {
	*testbed.Machine
	t              *testing.T
	config, socket string
}

// sitePair has the hosts a and b and a witness in the north, and one host in the south. Their guests share a network.
type sitePair struct {
	large
	north []siteHost
	south siteHost
}

const southNumber = 9

var southAPI = fmt.Sprint(testbed.Cluster.Address(southNumber), ":7702")

// newSitePair sets up both clusters. southConfig is appended to the south's configuration.
func newSitePair(t *testing.T, southConfig string) *sitePair {
	p := &sitePair{large: *newEmptyLarge(t, demo.Options{Silence: 2 * time.Second})}
	for _, name := range []string{"a", "b", "w"} {
		n := p.Node(name)
		p.Ignore(name, true)
		p.north = append(p.north, siteHost{n.Machine, t, n.ConfigFile, n.Config.Socket()})
	}
	a := p.Node("a")
	text, err := os.ReadFile(a.ConfigFile)
	p.must(err)
	p.must(os.WriteFile(a.ConfigFile, fmt.Appendf(nil, "api_address = \"%v:7702\"\n%s", testbed.Cluster.Address(1), text), 0o600))
	p.must(a.KillDaemon(t.Context()))
	p.must(a.Start())

	m, err := p.Lab.AddMachine("s", southNumber, testbed.LAN, testbed.Cluster)
	p.must(err)
	p.south = siteHost{m, t, filepath.Join(m.Dir, "pollux.toml"), filepath.Join(m.Dir, "run", "pollux.sock")}
	p.must(os.WriteFile(p.south.config, fmt.Appendf(nil, `name = "s"
state_dir = "%[1]s/state"
run_dir = "%[1]s/run"
cluster_address = "%[2]s:7700"
gossip_address = "%[2]s:7701"
api_address = "%[2]s:7702"
replication_address = "%[2]s"
bridges = {office = "br0"}
flapping = {off = true}
%[3]s
`, m.Dir, testbed.Cluster.Address(southNumber), southConfig), 0o600))
	p.must(m.PowerOn())
	_, err = m.Exec(t.Context(), "", testbed.Binary, "init", "--config", p.south.config)
	p.must(err)
	p.south.start()
	return p
}

// link makes the north send to the south, over the cluster network.
func (p *sitePair) link(send ...string) {
	token := filepath.Join(p.t.TempDir(), "token")
	p.insist(p.south, "site", "accept", "north", "--directory", p.backups, "--quota", "100G", "--token-file", token, "--bridge", "lan=office")
	p.insist(p.north[0], append([]string{"site", "send", "south", "--token-file", token, "--address", southAPI}, send...)...)
}

// insist repeats a command that a cluster refuses while it is starting.
func (p *sitePair) insist(h siteHost, args ...string) {
	p.t.Helper()
	var err error
	defer func() {
		if err != nil {
			p.t.Log(err)
		}
	}()
	p.await(strings.Join(args, " "), func() bool {
		if _, err = h.try(args...); err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return err == nil
	})
}

func (h siteHost) start() {
	h.t.Helper()
	var err error
	if !h.On() {
		err = h.PowerOn()
	}
	if err == nil {
		_, err = h.Run("daemon.log", testbed.Binary, "daemon", "--config", h.config)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h siteHost) try(args ...string) (string, error) {
	return h.Exec(h.t.Context(), "", testbed.Binary, append([]string{"--socket", h.socket}, args...)...)
}

func (h siteHost) run(args ...string) string {
	h.t.Helper()
	out, err := h.try(args...)
	if err != nil {
		h.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// says checks the output of a command.
func (h siteHost) says(command string, wants ...string) {
	h.t.Helper()
	out := h.run(strings.Fields(command)...)
	for _, want := range wants {
		if !strings.Contains(out, want) {
			h.t.Errorf("%s on %s lacks %q:\n%s", command, h.Name, want, out)
		}
	}
}

// site returns a site as the host reports it, or the zero value.
func (h siteHost) site(name string) console.Site {
	ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
	defer cancel()
	all, _ := console.NewClient(h.socket).Sites(ctx)
	if i := slices.IndexFunc(all, func(t console.Site) bool { return t.Name == name }); i >= 0 {
		return all[i]
	}
	return console.Site{}
}

// oldestStandby returns zero unless that many guests have standby disks.
func (h siteHost) oldestStandby(name string, guests int) (oldest time.Time) {
	for _, c := range h.site(name).Copies {
		if s := c.Standby; s != nil && s.ID != "" {
			if guests--; oldest.IsZero() || s.Time.Before(oldest) {
				oldest = s.Time
			}
		}
	}
	if guests > 0 {
		return time.Time{}
	}
	return oldest
}

// awaitStandbys waits until the south has all that the guests have acknowledged.
func (p *sitePair) awaitStandbys(guests int) {
	p.t.Helper()
	now := time.Now()
	p.await("the standby disks", func() bool {
		time.Sleep(100 * time.Millisecond)
		return p.south.oldestStandby("north", guests).After(now)
	})
}

// siteTest runs a site test in the south, and returns its report whatever the outcome.
func (p *sitePair) siteTest() console.SiteTest {
	p.t.Helper()
	began := time.Now()
	out, err := p.south.try("site", "test", "north")
	last := p.south.site("north").Test
	if last == nil || last.Running() || last.Began.Before(began) || (err == nil) != (last.State == drill.Passed) {
		p.t.Fatalf("%v\n%s\n%+v", err, out, last)
	}
	return *last
}

func ledgerAddress(number int) string { return fmt.Sprint("10.77.0.", 10+number) }

// addLedger starts a guest in the north.
func (p *sitePair) addLedger(name string, number int, create ...string) {
	p.t.Helper()
	p.insist(p.north[0], append([]string{"guest", "create", name, "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--net", "bridge=lan",
		"--cmdline", "ip=" + ledgerAddress(number) + "/24 quiet=1", "--start"}, create...)...)
}

// probeWith gives a guest a drill schedule that is not due during the test.
func (p *sitePair) probeWith(name string, number int, options ...string) {
	p.t.Helper()
	when := "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")
	p.north[0].run(append([]string{"guest", "drill", name, "--schedule", when, "--zone", "UTC", "--address", ledgerAddress(number) + "/24"}, options...)...)
}

// dial returns nil if the guest does not accept a connection at once.
func (p *sitePair) dial(number int) *lincheck.Conn { return p.dialFor(number, waitLimit) }

// dialFor is dial for a connection that lasts for a limited time.
func (p *sitePair) dialFor(number int, limit time.Duration) *lincheck.Conn {
	ctx, cancel := context.WithTimeout(p.t.Context(), 200*time.Millisecond)
	defer cancel()
	raw, err := p.Lab.Dial(ctx, ledgerAddress(number)+":6379")
	if err != nil {
		return nil
	}
	_ = raw.SetDeadline(time.Now().Add(limit)) // it is open
	return lincheck.NewConn(raw)
}

// ask waits until a guest responds, and returns its reply.
func (p *sitePair) ask(number int, command ...string) (r lincheck.Reply) {
	p.t.Helper()
	p.await("a reply of "+ledgerAddress(number), func() bool {
		c := p.dial(number)
		if c == nil {
			return false
		}
		defer c.Close()
		var err error
		r, err = c.Do(command...)
		return err == nil
	})
	return r
}

func (p *sitePair) powerOff(hosts ...siteHost) {
	for _, h := range hosts {
		p.must(h.PowerOff())
	}
}

package e2e

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

var (
	headingPattern = regexp.MustCompile(`(?s)(?:<div class="wall (\w*)">.*?<h1[^>]*>|<h1(?: class="(\w+)")?>)(.*?)</h1>`)
	tagPattern     = regexp.MustCompile(`<[^>]*>`)
)

// The faults of package testbed that the demo lacks.
const unplugged, oneWay, stutter, smallPackets demo.Fault = "unplugged", "one-way", "stutter", "small-packets"

// onlooker compares the pages of one member with its command line.
type onlooker struct {
	*webSite
	member, token string
	browser       http.Client
}

// page returns the colour of a page's heading, and its text.
func (o *onlooker) page(path string) (colour, text string, err error) {
	url := fmt.Sprintf("https://%s:7702%s", testbed.Cluster.Address(o.Node(o.member).Number), path)
	q, err := http.NewRequestWithContext(o.t.Context(), http.MethodGet, url, nil)
	o.must(err)
	q.Header.Set("Authorization", "Bearer "+o.token)
	r, err := o.browser.Do(q)
	if err != nil {
		return "", "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	m := headingPattern.FindStringSubmatch(string(body))
	if err != nil || m == nil || r.StatusCode != http.StatusOK {
		return "", "", fmt.Errorf("%s: status %d, %w", path, r.StatusCode, cmp.Or(err, errors.New("no heading")))
	}
	return m[1] + m[2], html.UnescapeString(tagPattern.ReplaceAllString(string(body), "")), nil
}

// disagreement returns how the pages differ from `pollux status` and the alarms. An alarm with one of the codes must be active.
func (o *onlooker) disagreement(codes []string) error {
	node, ctx := o.Node(o.member), o.t.Context()
	plugin, _ := node.Command(ctx, "", "status", "--nagios") // its exit code is in its text too
	status, err := node.Client().Status(ctx)
	if err != nil {
		return err
	}
	active, err := node.Client().Alarms(ctx)
	if err != nil {
		return err
	}
	if len(codes) > 0 && !slices.ContainsFunc(active, func(a console.Alarm) bool { return slices.Contains(codes, a.Code) }) {
		return fmt.Errorf("none of the alarms %v is active: %s", codes, plugin)
	}
	colourOf := func(about func(alarms.Group) bool) string {
		groups := slices.DeleteFunc(alarms.ByCause(active), func(g alarms.Group) bool { return !about(g) })
		switch {
		case slices.ContainsFunc(groups, func(g alarms.Group) bool { return g.Severity == alarms.Critical }):
			return "bad"
		case len(groups) > 0:
			return "warn"
		}
		return "ok"
	}
	overall := colourOf(func(alarms.Group) bool { return true })
	if word := map[string]string{"ok": "OK", "warn": "WARNING", "bad": "CRITICAL"}[overall]; !strings.Contains(plugin, "POLLUX "+word) {
		return fmt.Errorf("the alarms are %s, and the plugin says %s", word, plugin)
	}
	if overall == "ok" && slices.ContainsFunc(status.Incidents, func(i console.Incident) bool { return i.Acknowledged == nil }) {
		overall = "warn"
	}
	var members []string
	for _, m := range status.Members {
		if m.State != "alive" {
			members = append(members, m.Role+", not responding")
		}
	}
	sentence := strings.TrimSuffix(status.Sentence, ".")
	backups := "ok"
	if status.Guests[0].Backups == nil || status.Guests[0].Backups.Last == nil {
		backups = "warn"
	}
	for path, want := range map[string]struct {
		colour string
		texts  []string
	}{
		"/":        {overall, []string{sentence}},
		"/wall":    {overall, []string{sentence}},
		"/hosts":   {colourOf(func(g alarms.Group) bool { return g.Guest == "" && g.ID != "" }), append(members, fmt.Sprintf("%d of %d voters", status.Quorum.Reachable, status.Quorum.Voters))},
		"/backups": {backups, nil},
	} {
		colour, text, err := o.page(path)
		if err != nil {
			return err
		}
		urgentIncident := len(status.Incidents) > 0 && status.Incidents[0].Open() && colour == "bad" && want.colour == overall && path != "/hosts"
		if colour != want.colour && !urgentIncident || slices.ContainsFunc(want.texts, func(t string) bool { return !strings.Contains(text, t) }) {
			return fmt.Errorf("%s is %s, want %v:\n%s\n%s", path, colour, want, text, plugin)
		}
	}
	return nil
}

// agrees waits for a moment at which the pages and the command line say the same.
func (o *onlooker) agrees(t *testing.T, codes ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	for {
		err := o.disagreement(codes)
		if err == nil {
			return
		}
		if !throttle.Sleep(ctx, 500*time.Millisecond) {
			t.Fatal(err)
		}
	}
}

func TestPagesAgreeWithStatus(t *testing.T) {
	s := newWebSite(t)
	if s == nil {
		return
	}
	ctx := t.Context()
	user, err := s.api.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Viewer})
	s.must(err)
	_, err = s.Node("a").Command(ctx, "", "cert", "confirm", s.file("ca.key", func() []byte {
		key, err := os.ReadFile(filepath.Join(s.Node("a").Config.PKIDir(), pki.CAKeyFile))
		s.must(err)
		return key
	}()))
	s.must(err)
	s.on("a", "create", "--kernel", "builtin:ledger", "--memory", "32M", "--disk", "size=16M", "--hosts", "a,b", "--start")
	name := s.protected().Name
	plan := console.BackupPlan{Directory: filepath.Join(s.Lab.Dir, "backups"), When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")}
	s.must(os.Mkdir(plan.Directory, 0o755))
	_, err = s.api.SetBackupPlan(ctx, name, console.SetBackupPlanRequest{BackupPlan: plan})
	s.must(err)
	_, err = s.api.RunBackupPlan(ctx, name, console.BackupOrder{})
	s.must(err)
	o := &onlooker{webSite: s, member: "b", token: user.Token, browser: http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	t.Run("none", func(t *testing.T) { o.agrees(t) })

	// strike injects a fault into a member, and returns its repair and the alarms of which one lasts until then.
	strike := func(t *testing.T, fault demo.Fault, n *demo.Node, g *console.Guest) (repair func() error, codes []string) {
		silent, none := []string{alarms.VoterSilent}, func() error { return nil }
		switch fault {
		case demo.Kill:
			s.must(n.Kill(ctx, g.Processes[slices.IndexFunc(g.Processes, func(p console.Process) bool { return p.Host == g.Primary })].PID))
		case demo.Memory:
			needsPoison(t)
			_, err := n.Client().Fault(ctx, g.Name, console.FaultRequest{Fault: "memory", State: ipc.PageDirty, Confirm: g.Name})
			s.must(err)
		case demo.Power:
			s.must(n.PowerOff())
			return n.Start, silent
		case demo.Hang:
			s.must(n.Freeze(ctx))
			return n.Thaw, silent
		case demo.Link:
			s.must(n.Cut(testbed.Silent, testbed.Replication))
			return func() error { return n.Reconnect(testbed.Replication) }, []string{alarms.GuestNotProtected}
		case demo.Isolate:
			s.must(n.Cut(testbed.Silent))
			return func() error { return n.Reconnect() }, silent
		case demo.Daemon:
			s.must(n.KillDaemon(ctx))
			return n.Start, silent
		case unplugged:
			s.must(n.Cut(testbed.Unplugged, testbed.Replication))
			return func() error { return n.Reconnect(testbed.Replication) }, []string{alarms.GuestNotProtected}
		case oneWay:
			restore := setQueue(t, n, "pfifo", "limit", "0") // unlike Impair, this needs no kernel module
			return func() error { restore(); return nil }, []string{alarms.GuestNotProtected}
		case smallPackets:
			s.must(n.LimitMTU(testbed.Cluster, 1400))
			return func() error { return n.LimitMTU(testbed.Cluster, 0) }, []string{alarms.PathMTU}
		case stutter:
			return n.Stutter(500*time.Millisecond, 100*time.Millisecond), []string{alarms.GuestDegraded}
		default:
			t.Fatalf("add the fault %s here", fault)
		}
		s.guestWhen(g.Name, "a failover", func(now *console.Guest) bool { return now.Term > g.Term })
		return none, nil
	}
	play := func(t *testing.T, fault demo.Fault, witness bool) {
		g := s.protected()
		victim := map[bool]string{false: g.Primary, true: "w"}[witness]
		o.member = g.Replica
		s.Ignore(victim, true)
		defer s.Ignore(victim, false)
		repair, codes := strike(t, fault, s.Node(victim), g)
		o.agrees(t, codes...)
		s.must(repair())
		s.Ignore(victim, false)
		s.must(s.AwaitVoters(ctx))
		for _, host := range g.Spec.Hosts { // so many faults would quarantine them
			_, _ = s.Node(o.member).Client().ResetMember(ctx, host, console.ResetMemberRequest{})
		}
		s.protected()
		o.agrees(t)
	}
	t.Run("witness", func(t *testing.T) { play(t, demo.Power, true) })
	for _, fault := range append(slices.Clone(demo.Faults), unplugged, oneWay, stutter, smallPackets) {
		t.Run(string(fault), func(t *testing.T) { play(t, fault, false) })
	}
}

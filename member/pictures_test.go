package member

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
)

const (
	north, south       = "kvm-north-01", "kvm-south-02"
	screenshotsTimeout = time.Hour
	wardsThatRun       = 22 // of the 195 that are added last: each has two processes
	picturedGuest      = "ehr-database"
)

// pictured returns all pages of the console, by the names of their screenshots: those of server/web/pages.go, so that
// none is forgotten, and some of their uses.
func pictured(t *testing.T) (all [][2]string) {
	t.Helper()
	source, err := os.ReadFile("../server/web/pages.go")
	if err != nil {
		t.Fatal(err)
	}
	placeholders := strings.NewReplacer("{$}", "", "/guests/{name}/do/{action}", "/guests/"+picturedGuest+"/do/stop", "/guests/{name}", "/guests/"+picturedGuest,
		"/hosts/{name}/do/{action}", "/hosts/"+north+"/do/remove", "/hosts/{name}", "/hosts/"+north, "/receivers/{name}", "/receivers/night-shift", "{kind}", "webhook",
		"/users/{name}", "/users/benjamin.mueller", "{page}", "console", "/several", "/several?order=stop&guest=reports&guest="+picturedGuest)
	named := strings.NewReplacer("/{$}", "overview", "s/{name}", "", "/{action}", "", "/{kind}", "", "/{page}", "", "/", "-")
	for _, found := range regexp.MustCompile(`\{path: "([^"]+)",`).FindAllStringSubmatch(string(source), -1) {
		if path := placeholders.Replace(found[1]); !strings.Contains(path, "{") { // this cluster has no other site
			all = append(all, [2]string{strings.TrimPrefix(named.Replace(found[1]), "-"), path})
		}
	}
	return append(all, [][2]string{
		{"guest-open", "/guests/" + picturedGuest}, {"guest-failing", "/guests/lab-gateway"}, {"guest-stopped", "/guests/reports"},
		{"guest-editor", "/guests/" + picturedGuest + "/do/hardware"}, {"guest-backup-plan", "/guests/" + picturedGuest + "/do/backup-plan"},
		{"guest-setting", "/guests/" + picturedGuest + "/do/objective"}, {"witness", "/hosts/witness"}, {"search-ehr", "/search?q=ehr"}, {"search-memory", "/search?q=memory"},
	}...)
}

// `make pictures`: every page of a cluster with 0, 3 and 200 guests, in all views. The daemons are real, and guests'
// processes are stand-ins. POLLUX_PICTURES is a regular expression for the names that are wanted, like ^3-guest.
// "readme" takes only the screenshot for docs/images/console.png.
func TestPicturesOfACluster(t *testing.T) {
	to, wanted := os.Getenv("POLLUX_SCREENSHOTS"), regexp.MustCompile(os.Getenv("POLLUX_PICTURES"))
	if to == "" {
		t.Skip("runs with POLLUX_SCREENSHOTS=DIRECTORY: make pictures")
	}
	parts.Need(t, "chromium")
	if !uplinktest.Alone(t, screenshotsTimeout) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	uplinktest.Bridge(t, "lan")
	ctx := t.Context()
	ok := func(_ any, err error) {
		t.Helper()
		uplinktest.Must(t, err)
	}
	a := newMachine(t, north)
	ok(Init(a.cfg))
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	joinAs(t, a, south, "host")
	joinAs(t, a, "witness", "witness")
	a.eventually("three voters of this version", func() bool {
		s, err := a.client.Status(ctx)
		return err == nil && s.Leader == "witness" && s.Quorum.Voters == 3 && s.Quorum.Healthy && alive(s) == 3 && s.Level >= 3
	})
	const password = "seven views of a cluster"
	ok(a.client.AddUser(ctx, console.AddUserRequest{Name: "anna", Role: auth.Administrator, Password: password}))
	ok(a.client.AddUser(ctx, console.AddUserRequest{Name: "benjamin.mueller", Role: auth.Operator}))
	var mail alert.Receiver
	mail.Name, mail.Kind, mail.To, mail.Server = "night-shift", alert.Email, []string{"night@hospital.example"}, freeAddress(t)
	ok(a.client.AddReceiver(ctx, console.AddReceiverRequest{Receiver: mail}))

	tab := chromium.Open(t, screenshotsTimeout)
	at := "https://" + a.cfg.APIAddress
	chromium.Do(t, tab, "open the login", chromedp.Navigate(at+"/login"))
	if wanted.MatchString("0-login") {
		chromium.Inspect(t, tab, to, "0-login", chromium.Views)
	}
	chromium.Do(t, tab, "log in", chromedp.SendKeys(chromedp.CSS("input[autocomplete=username]"), "anna"), chromedp.SendKeys(chromedp.CSS("input[autocomplete=current-password]"), password+"\r"))
	chromium.Is(t, tab, limit, "location.pathname === '/'")
	take := func(guests int) {
		for _, p := range pictured(t) {
			name := fmt.Sprintf("%d-%s", guests, p[0])
			if !wanted.MatchString(name) || name == "3-guest-failing" || guests == 0 && strings.HasPrefix(p[1], "/guests/") {
				continue
			}
			chromium.Do(t, tab, name, chromedp.Navigate(at+p[1]), chromedp.WaitVisible(chromedp.CSS("h1")))
			if text := chromium.Text(tab); strings.HasPrefix(text, "The request failed") || strings.HasPrefix(text, "Page not found") || strings.HasPrefix(text, "Guest not found") {
				t.Errorf("%s: %s", name, text)
			}
			if strings.HasSuffix(name, "-open") {
				chromium.Is(t, tab, limit, "[...document.querySelectorAll('details')].every((d) => d.open = true)")
			}
			chromium.Inspect(t, tab, to, name, chromium.Views)
		}
		chromium.Do(t, tab, "leave the pages", chromedp.Navigate("about:blank"))
	}
	made := 0
	create := func(name string, start bool, change func(*raftstate.Spec)) {
		made++
		s := raftstate.Spec{Hosts: []string{north, south}, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: 16 << 20}},
			Nets: []raftstate.NetSpec{{Bridge: "lan", MAC: fmt.Sprintf("02:6e:1f:40:%02x:%02x", made>>8, made&255)}}}
		if made%2 == 0 {
			s.Hosts = []string{south, north}
		}
		if change != nil {
			change(&s)
		}
		a.eventually(name+" is made", func() bool { // on a busy machine an operation's outcome may not be known in time
			_, err := a.client.Create(ctx, console.CreateRequest{Name: name, Spec: s})
			if err != nil && !isCode(err, console.CodeExists) {
				t.Log(err)
				return false
			}
			if start {
				_, err = a.client.Start(ctx, name, console.StartRequest{Wait: console.Wait{WaitSeconds: -1}})
			}
			return !start || err == nil
		})
	}
	protected := func(name string) {
		a.finds(name, "protected", func(g *console.Guest) bool { return g.State == "protected" })
	}
	if wanted.String() == "readme" {
		key, err := os.ReadFile(filepath.Join(a.cfg.PKIDir(), pki.CAKeyFile))
		ok(key, err)
		proof, err := pki.ProveCopy(key, time.Now())
		ok(proof, err)
		ok(a.client.ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: proof}))
		for _, name := range []string{picturedGuest, "ehr-web", "lab-gateway", "nurse-call", "pacs", "pharmacy", "radiology"} {
			create(name, true, nil)
			protected(name)
		}
		chromium.Is(t, tab, limit, "/^All 7/.test(document.title) && !document.querySelector('.alarm, .verdict a') && !document.querySelector('tbody').textContent.includes('–')")
		chromium.Inspect(t, tab, to, "readme", []chromium.View{{Name: "console", Width: 1400, Height: 700, Scheme: "light"}})
		return
	}
	take(0)

	create(picturedGuest, true, func(s *raftstate.Spec) { s.MemoryBytes, s.CPUs = 1<<30, 2; s.Nets[0].VLAN = 20 })
	create("pharmacy-dispensing-cabinets-interface-production", true, nil)
	create("reports", false, nil)
	note := "Patient records. Call the database team (ext. 4711) before a restart.\nAddress: 10.20.0.15"
	ok(a.client.SetLabels(ctx, picturedGuest, console.LabelsRequest{AddTags: []string{"clinical", "tier-1"}, Note: &note}))
	protected(picturedGuest)
	ok(a.client.Switchover(ctx, picturedGuest, console.SwitchoverRequest{Drill: "quarterly test, ticket 4711"}))
	protected(picturedGuest)
	protected("pharmacy-dispensing-cabinets-interface-production")
	take(3)

	create("pacs", true, func(s *raftstate.Spec) { s.Hosts = s.Hosts[:1] })
	create("lab-gateway", true, func(s *raftstate.Spec) { s.Cmdline = "broken" })
	for n := 1; made < 200; n++ {
		name := fmt.Sprintf("radiology-workstation-%03d", n)
		if create(name, n <= wardsThatRun, nil); n <= wardsThatRun {
			protected(name)
		}
	}
	take(200)
}

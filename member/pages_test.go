package member

import (
	"crypto/tls"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// What the forms of the pages send is what the API takes, and what it refuses stands beside the field.
func TestFormsOfPages(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, limit) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	uplinktest.Bridge(t, "lan")
	a := newMachine(t, "a")
	a.cfg.Firmware = config.Firmware{Code: os.Args[0], Vars: os.Args[0]} // any file: the guest is not started
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	a.catchesUp()
	u, err := a.client.AddUser(t.Context(), console.AddUserRequest{Name: "anna", Role: auth.Administrator})
	if err != nil {
		t.Fatal(err)
	}
	browser := http.Client{
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, // like a user who has accepted the certificate
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	defer browser.CloseIdleConnections()
	ask := func(method, path string, fields url.Values) (int, string) {
		t.Helper()
		q, err := http.NewRequestWithContext(t.Context(), method, "https://"+a.cfg.APIAddress+path, strings.NewReader(fields.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Authorization", "Bearer "+u.Token)
		q.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r, err := browser.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		page, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(page)
	}
	if status, page := ask(http.MethodGet, "/create", nil); status != http.StatusOK || !strings.Contains(page, "a has ") {
		t.Fatalf("the form shows no free capacity on a: %d\n%s", status, page)
	}
	guest := url.Values{"name": {"ehr"}, "memory": {"0,5"}, "cpus": {"1"}, "disk": {"1"}, "net": {"lan"}, "mac": {"02:00:00:00:00:01"}, "host": {"a"}, "copy": {""}, "boot": {"disk"}, "cpu": {"pair"}, "on_panic": {"restart"}, "objective": {"30"}}
	if status, page := ask(http.MethodPost, "/create", guest); status != http.StatusSeeOther {
		t.Fatalf("%d\n%s", status, page)
	}
	g, err := a.client.Guest(t.Context(), "ehr")
	if err != nil || g.Spec.MemoryBytes != 512<<20 || g.Spec.Firmware != "uefi" || len(g.Spec.Disks) != 1 || len(g.Spec.Nets) != 1 {
		t.Errorf("%+v, %v", g, err)
	}
	for field, change := range map[string]url.Values{
		"name": {}, "mac-0": {"name": {"two"}}, "mac-1": {"name": {"two"}, "net": {"lan", "lan"}, "mac": {"", "01:00:00:00:00:01"}}, "net-0": {"name": {"two"}, "net": {"absent"}}, "medium": {"name": {"two"}, "mac": {""}, "medium": {"/nowhere/x.iso"}}, "start_after": {"name": {"two"}, "mac": {""}, "start_after": {"nobody"}},
	} {
		q := url.Values{}
		for _, from := range []url.Values{guest, change} {
			maps.Copy(q, from)
		}
		if status, page := ask(http.MethodPost, "/create", q); status != http.StatusBadRequest || !strings.Contains(page, `id="`+field+`-wrong"`) {
			t.Errorf("%v: %d, nothing is wrong with %s:\n%s", change, status, field, page)
		}
	}

	mail := url.Values{"name": {"night"}, "to": {"ann@hospital.example"}, "server": {"mail.hospital.example"}, "user": {"pollux"}, "password": {"not to be seen"}, "severity": {"act"}}
	if status, page := ask(http.MethodPost, "/new-receiver/email", mail); status != http.StatusSeeOther {
		t.Fatalf("%d\n%s", status, page)
	}
	if _, page := ask(http.MethodGet, "/receivers/night", nil); strings.Contains(page, "not to be seen") || !strings.Contains(page, "ann@hospital.example") {
		t.Errorf("the form to change it:\n%s", page)
	}
	mail.Del("password")
	mail.Set("hours", "mon-fri 08:00-18:00")
	if status, page := ask(http.MethodPost, "/receivers/night", mail); status != http.StatusSeeOther {
		t.Errorf("%d\n%s", status, page)
	}
	mail.Set("server", "elsewhere.example")
	if status, page := ask(http.MethodPost, "/receivers/night", mail); status != http.StatusBadRequest || !strings.Contains(page, `id="password-wrong"`) {
		t.Errorf("its password goes to another server: %d\n%s", status, page)
	}
	if all, err := a.client.Receivers(t.Context()); err != nil || len(all) != 1 || all[0].Kind != alert.Email || len(all[0].Hours) != 1 || all[0].Server != "mail.hospital.example:587" {
		t.Errorf("%+v, %v", all, err)
	}
	for path, wantText := range map[string]string{"/hosts/a/do/remove": "The request would be refused", "/receivers": "night"} {
		if status, page := ask(http.MethodGet, path, nil); status != http.StatusOK || !strings.Contains(page, wantText) {
			t.Errorf("%s: %d\n%s", path, status, page)
		}
	}

	// The search finds what the API answers to the role, and no more.
	for _, role := range []auth.Role{auth.Administrator, auth.Viewer} {
		browser.CloseIdleConnections() // a connection belongs to one user
		if u, err = a.client.AddUser(t.Context(), console.AddUserRequest{Name: "the-" + string(role), Role: role}); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			query, link string
			all         bool
		}{
			{"0200.0000.0001", `href="/guests/ehr"`, true}, {"ehr+start", `href="/guests/ehr/do/start"`, false}, {"ehr", `href="/events?before=a%3A`, false},
			{"anna", `href="/users">anna<`, false}, {"night", `href="/receivers">night<`, false},
		} {
			if status, page := ask(http.MethodGet, "/search?q="+c.query, nil); status != http.StatusOK || strings.Contains(page, "Not searched") ||
				strings.Contains(page, c.link) != (c.all || role == auth.Administrator) {
				t.Errorf("%s searches for %s: %d\n%s", role, c.query, status, page)
			}
		}
	}
}

package web

import (
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// The form proposes a guest that the hosts have capacity for, and sends what it shows.
func TestAGuestIsCreated(t *testing.T) {
	site := invented.Calm()
	w := New(site, nil)
	_, page := get(t, w, "/create")
	for _, text := range []string{`name="memory" value="4 GiB"`, `name="disk" value="40 GiB"`, "a has 28 GiB of memory and 1.5 TiB of disk space free.", "imaging, which a lacks", `<option value="lan" selected>`} {
		if !strings.Contains(page, text) {
			t.Errorf("no %s in\n%s", text, page)
		}
	}
	typed := url.Values{"name": {" ehr "}, "memory": {"1,5"}, "cpus": {"2"}, "disk": {"40", "1T"}, "net": {"lan", "dmz"}, "mac": {"", "52-54-00-12-34-56"}, "host": {"b"}, "copy": {"a"},
		"boot": {"disk"}, "medium": {"/srv/debian 12.iso"}, "start": {"yes"}, "objective": {"30"}, "cpu": {"pair"}, "on_panic": {"restart"}, "start_after": {"db, dns"}}
	a := post(w, "/create", typed)
	all := site.Operations()
	if a.Code != http.StatusSeeOther || a.Header().Get("Location") != "/guests/ehr" || len(all) != 1 {
		t.Fatal(a.Code, all, a.Body)
	}
	nets := all[0].Body["spec"].(invented.M)["nets"].([]any)
	mac := nets[0].(invented.M)["mac"].(string)
	if len(nets) != 2 || !strings.HasPrefix(mac, "02:") || len(mac) != 17 {
		t.Errorf("NICs %v", nets)
	}
	want := invented.M{"name": "ehr", "start": true, "unprotected_max_seconds": 1800.0, "spec": invented.M{
		"hosts": []any{"b", "a"}, "firmware": "uefi", "memory_bytes": float64(3 << 29), "cpus": 2.0, "disks": []any{invented.M{"size_bytes": float64(40 << 30)}, invented.M{"size_bytes": float64(1 << 40)}},
		"nets": []any{invented.M{"bridge": "lan", "mac": mac, "untagged": true}, invented.M{"bridge": "dmz", "mac": "52:54:00:12:34:56", "untagged": true}}, "on_panic": "restart", "start_after": []any{"db", "dns"},
		"cpu": invented.M{"policy": "pair"}, "cdrom": invented.M{"drive": true, "medium": "/srv/debian 12.iso"},
	}}
	if !reflect.DeepEqual(all[0].Body, want) {
		t.Errorf("%v\nwanted\n%v", all[0].Body, want)
	}
}

func TestAGuestWithoutVirtioIsCreated(t *testing.T) {
	site := invented.Calm()
	post(New(site, nil), "/create", url.Values{"name": {"pacs"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "bus": {"nvme"}, "host": {"a"}, "copy": {"b"}, "boot": {"disk"},
		"os": {"windows"}, "medium": {"/srv/setup.iso"}, "second": {"/srv/drivers.iso"}})
	if len(site.Operations()) != 1 {
		t.Fatal(site.Operations())
	}
	spec := site.Operations()[0].Body["spec"].(invented.M)
	drives := invented.M{"drive": true, "bus": "sata", "medium": "/srv/setup.iso", "second": invented.M{"medium": "/srv/drivers.iso"}}
	if !reflect.DeepEqual(spec["cdrom"], drives) || spec["disks"].([]any)[0].(invented.M)["bus"] != "nvme" {
		t.Error(spec)
	}
}

func TestAWindowsGuestIsCreated(t *testing.T) {
	for clock, want := range map[string]string{"": "localtime", "utc": "utc"} {
		site := invented.Calm()
		post(New(site, nil), "/create", url.Values{"name": {"pacs"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "host": {"a"}, "copy": {"b"}, "boot": {"disk"}, "os": {"windows"}, "clock": {clock}, "secure_boot": {"yes"}, "tpm": {"yes"}})
		if len(site.Operations()) != 1 {
			t.Fatal(site.Operations())
		}
		if spec := site.Operations()[0].Body["spec"].(invented.M); spec["clock"] != want || spec["cpu"].(invented.M)["hyperv"] != true || !reflect.DeepEqual(spec["trust"], invented.M{"secure_boot": true, "tpm": true}) {
			t.Errorf("with the clock %q: %v", clock, spec)
		}
	}
}

// Warnings about a newly created guest are shown before the user goes on to view it.
func TestAGuestIsCreatedWithWarnings(t *testing.T) {
	site := invented.Calm().Set("/guests", invented.M{"warnings": []string{"b: this host has no bridge <lan>"}})
	a := post(New(site, nil), "/create", url.Values{"name": {"ehr"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "net": {"lan"}, "mac": {""}, "host": {"a"}, "copy": {"b"}, "boot": {"disk"}})
	if page := a.Body.String(); a.Code != http.StatusOK || !strings.Contains(page, "b: this host has no bridge &lt;lan&gt;") || !strings.Contains(page, `href="/guests/ehr"`) {
		t.Error(a.Code, page)
	}
}

func refusedAt(field, message string) *console.Error {
	return &console.Error{Code: console.CodeRefused, Field: field, Message: message}
}

// What is wrong stands beside its field, and what was typed is kept.
func TestAWrongGuestIsNotCreated(t *testing.T) {
	good := url.Values{"name": {"ehr"}, "memory": {"4"}, "cpus": {"2"}, "disk": {"40"}, "net": {"lan"}, "mac": {""}, "host": {"b"}, "copy": {"a"}, "boot": {"disk"}, "cmdline": {""}}
	for _, c := range []struct {
		field, typed, id, wantText string
		refusal                    *console.Error
	}{
		{"name", "Ehr DB", "name", "", nil},
		{"memory", "many", "memory", "enter one size", nil},
		{"memory", "-4", "memory", "enter one size", nil},
		{"memory", "NaN", "memory", "enter one size", nil},
		{"memory", "9000000000000", "memory", "", nil},
		{"cpus", "65", "cpus", "1 to 64", nil},
		{"disk", "big", "disk-0", "enter one size", nil},
		{"disk", "", "disk-0", "enter one size", nil},
		{"mac", "zz", "mac-0", "", nil},
		{"copy", "b", "copy", "on a different host", nil},
		{"medium", "relative\x00.iso", "medium", "", nil},
		{"kernel", "/srv/vmlinuz", "boot", "UEFI does not use", nil},
		{"boot", "kernel", "kernel", "enter the kernel", nil},
		{"objective", "often", "objective", "not a non-negative number", nil},
		{"name", "ehr", "name", "already", refusedAt("name", "it already exists")},
		{"name", "ehr", "mac-0", "the MAC address", refusedAt("nets.0.mac", "refused: NIC 0: the guest his already has the MAC address 02 on lan")},
		{"name", "ehr", "net-0", "no bridge", refusedAt("nets.0.bridge", "refused: a and b: network card 0: this host has no bridge \"lan\"")},
		{"name", "ehr", "memory", "has 1 GiB", refusedAt("memory_bytes", "refused: a and b: the guest needs 64 GiB of memory, but this host has 1 GiB")},
		{"name", "ehr", "disk-0", "has 50 GiB", refusedAt("disks.0.size_bytes", "refused: a: the guest's disks can grow to 9 TiB, but the file system of /s has 50 GiB")},
		{"medium", "/x.iso", "medium", "no such file", refusedAt("cdrom", "refused: a: no medium: no such file")},
		{"name", "ehr", "secure_boot", "firmware", refusedAt("trust", "unsuitable firmware")},
		{"name", "ehr", "", "kernel", refusedAt("", "a word such as kernel names no field")},
		{"name", "ehr", "", "no quorum", console.Errorf(console.CodeNoQuorum, "no quorum")},
	} {
		site := invented.Calm()
		site.Refuse = c.refusal
		q := url.Values{}
		maps.Copy(q, good)
		q.Set(c.field, c.typed)
		a := post(New(site, nil), "/create", q)
		page := a.Body.String()
		beside := `id="` + c.id + `-wrong"`
		if c.id == "" {
			beside = "The request failed</span>"
		}
		_, wrong, there := strings.Cut(page, beside)
		wrong, _, _ = strings.Cut(wrong, "</small>")
		if a.Code != http.StatusBadRequest || !there || !strings.Contains(wrong, c.wantText) || c.refusal == nil && len(site.Operations()) > 0 {
			t.Errorf("%s %q: %d, wanted %q at %s: %q", c.field, c.typed, a.Code, c.wantText, c.id, wrong)
		}
		if !strings.Contains(page, `value="ehr"`) && c.field != "name" || !strings.Contains(page, `<option value="lan" selected>`) {
			t.Errorf("%s %q: what was typed is lost:\n%s", c.field, c.typed, page)
		}
	}
}

// Without a script a button adds a row, and creates nothing.
func TestOneMoreDisk(t *testing.T) {
	site := invented.Calm()
	a := post(New(site, nil), "/create", url.Values{"name": {"e"}, "disk": {"7"}, "more": {"disk"}})
	if page := a.Body.String(); a.Code != http.StatusOK || !strings.Contains(page, "Disk 1") || !strings.Contains(page, `value="7"`) || len(site.Operations()) != 0 {
		t.Fatal(a.Code, page)
	}
}

func TestOnlyAdministratorsCreate(t *testing.T) {
	site := invented.Calm().Set("/session", invented.M{"name": "ben", "role": "operator"})
	for _, path := range []string{"/create", "/import"} {
		if status, page := get(t, New(site, nil), path); status != http.StatusForbidden || strings.Contains(page, "<select") {
			t.Errorf("%s: %d %s", path, status, page)
		}
	}
	if _, page := get(t, New(site, nil), "/guests"); strings.Contains(page, `href="/create"`) {
		t.Error("an operator is offered what he may not do")
	}
}

func TestNothingToBootFrom(t *testing.T) {
	openForm(t, invented.Calm(), "/create").submit("name", "x", "remove", "disk-row0").submit().shows("nothing to boot from")
}

package web

import (
	"encoding/json"
	"html"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

const editorPath = "/guests/g/do/hardware"

// submission is what a browser sends for a page's form after edits, which are pairs of an ID or a button's name and a value.
func submission(page string, edits ...string) url.Values {
	attribute := func(tag, name string) string {
		_, rest, _ := strings.Cut(tag, " "+name+`="`)
		value, _, _ := strings.Cut(rest, `"`)
		return html.UnescapeString(value)
	}
	q, typed := url.Values{}, map[string]string{}
	for i := 0; i < len(edits); i += 2 {
		typed[edits[i]] = edits[i+1]
	}
	for _, tag := range regexp.MustCompile(`<input [^>]*>|<select .*?</select>`).FindAllString(page, -1) {
		value := attribute(regexp.MustCompile(`<option [^>]* selected>`).FindString(tag)+tag, "value")
		if attribute(tag, "type") == "checkbox" && !strings.Contains(tag, " checked") {
			value = ""
		}
		if text, edited := typed[attribute(tag, "id")]; edited {
			value = text
			delete(typed, attribute(tag, "id"))
		}
		q.Add(attribute(tag, "name"), value)
	}
	for button, value := range typed {
		q.Set(button, value)
	}
	return q
}

// formTab is a form in a browser.
type formTab struct {
	*testing.T
	site       *invented.Site
	path, page string
	status     int
}

func openForm(t *testing.T, site *invented.Site, path string) *formTab {
	status, page := get(t, New(site, nil), path)
	return &formTab{t, site, path, page, status}
}

func (f *formTab) submit(edits ...string) *formTab {
	a := post(New(f.site, nil), f.path, submission(f.page, edits...))
	f.status, f.page = a.Code, a.Body.String()
	return f
}

func (f *formTab) shows(texts ...string) *formTab {
	f.Helper()
	shown := html.UnescapeString(strings.Join(strings.Fields(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(f.page, " ")), " "))
	for _, text := range texts {
		if !strings.Contains(shown, text) && !strings.Contains(f.page, text) {
			f.Errorf("no %q in: %s", text, shown)
		}
	}
	return f
}

// sent returns the requests that were no dry runs, without their revisions.
func (f *formTab) sent() (all string) {
	for _, o := range f.site.Operations() {
		if o.Body["dry_run"] == nil {
			text, _ := json.Marshal(o.Body)
			all += regexp.MustCompile(`,"revision":"\w+"|"revision":"\w+",`).ReplaceAllString(string(text), "")
		}
	}
	return all
}

// editable is a running guest after some changes. Its sizes are odd, and no host lists its second network or its storage.
func editable(t *testing.T, site *invented.Site, changes ...raftstate.Hardware) *invented.Site {
	a := raftstate.Assignment{Mode: raftstate.Solo, Term: 1, Spec: raftstate.Spec{
		Hosts: []string{"a", "b"}, Firmware: raftstate.FirmwareUEFI, MemoryBytes: 1<<30 + 4096, CPUs: 1, Screen: true, BootDisk: new(0), Identity: raftstate.Identity{Serial: " <7> "},
		Disks: []raftstate.DiskSpec{{SizeBytes: 16<<20 + 512}, {SizeBytes: 1 << 30, Bus: raftstate.BusNVMe, Storage: "old"}},
		Nets:  []raftstate.NetSpec{{MAC: "02:00:00:00:00:0A", Bridge: "lan", VLAN: 20}, {MAC: "02:00:00:00:00:0b", Bridge: "br7", VLAN: 30, Pulled: true}},
	}}
	for _, h := range changes {
		var refused string
		if a, refused = a.With(h); refused != "" {
			t.Fatal(refused)
		}
	}
	return site.Set("/guests/g", console.Guest{Name: "g", Spec: a.Spec, Assignment: a, HardwareRevision: a.HardwareRevision()})
}

func TestTheEditorSendsOnlyChanges(t *testing.T) {
	for _, c := range []struct{ id, value, review, want string }{
		{"cpus", "2", "vCPUs 1 2 At the next start", `{"cpus":2}`},
		{"memory", "1,5", "1536 MiB At the next start", `{"memory_bytes":1610612736}`},
		{"screen", "", "Screen enabled none At the next start", `{"screen":false}`},
		{"tpm", "yes", "Suspend BitLocker", `{"reset":true,"trust":{"tpm":true}}`},
		{"boot", "bios", "UEFI BIOS At the next start", `{"firmware":"bios"}`},
		{"disk-1", "2G", "Disk 1: Size 1 GiB 2 GiB Now", `{"disk_bytes":[0,2147483648]}`},
		{"bus-1", "virtio", "nvme virtio At the next start", `{"disk_buses":["","virtio"]}`},
		{"vlan-1", "", "NIC 1: VLAN 30 none Now", `{"cards":[{"card":1,"vlan":0}]}`},
		{"net-1", "lan", "br7 lan Now", `{"cards":[{"bridge":"lan","card":1}]}`},
		{"cable-1", "connected", "connected Now", `{"cards":[{"cable":"plugged","card":1}]}`},
		{"model-0", "e1000", "e1000 At the next start", `{"nics":[{"card":0,"model":"e1000"}]}`},
		{"mac-1", "02-00-00-00-00-0C", "02:00:00:00:00:0c At the next start", `{"nics":[{"card":1,"mac":"02:00:00:00:00:0c"}]}`},
		{"vlan-1", "trunk", "NIC 1: VLAN 30 trunk Now", `{"cards":[{"card":1,"vlan":4095}]}`},
		{"vlan-0", " 020", "There are no changes", ""},
		{"disk-1", "20,480", "is ambiguous", ""},
		{"disk-0", "16, 20,480", "enter one size", ""},
		{"disk-1", "512M", "cannot shrink", ""},
		{"mac-0", "52:54:00:29:af:*&", `id="mac-0-wrong"`, ""},
	} {
		f := openForm(t, editable(t, invented.Calm()), editorPath).submit(c.id, c.value).shows(c.review)
		if early := f.sent(); early != "" || f.submit().sent() != c.want {
			t.Errorf("%s = %q: sent %q before the review, and then %q", c.id, c.value, early, f.sent())
		}
	}
}

func TestDevicesAreAddedAndRemoved(t *testing.T) {
	f := openForm(t, editable(t, invented.Calm()), editorPath+"?remove=net-02:00:00:00:00:0A").shows("VLAN 20, 02:00:00:00:00:0A, virtio removed At the next start")
	f.submit("more", "disk").submit("disk-2", "20 TiB", "storage-2", "bulk", "vlan-0", "31").shows("NIC 1: VLAN 30 31 Now", "storage bulk, nvme Now, by hot plug")
	f.submit().shows("The name does not match").submit("confirm", "g", "vlan-0", "32").shows("30 32 Now").submit("confirm", "g")
	if want := `{"add_disks":[{"bus":"nvme","size_bytes":21990232555520,"storage":"bulk"}],"cards":[{"card":1,"vlan":32}],"remove_cards":[0]}`; f.sent() != want {
		t.Error(f.sent())
	}

	// While the removal is pending, the first row is NIC 1.
	f = openForm(t, editable(t, invented.Calm(), raftstate.Hardware{DropCards: []int{0}, CPUs: 4}), editorPath)
	f.site.Refuse = &console.Error{Code: console.CodeRefused, Field: "nets.1.bridge", Message: "x"}
	f.submit("net-0", "lan", "cpus", "1").shows(`id="net-0-wrong"`, "NIC 1: Network")
	f.site.Refuse = nil
	if f.submit().shows("vCPUs 4 1 Now").submit(); f.sent() != `{"cards":[{"bridge":"lan","card":1}],"cpus":1}` {
		t.Error(f.sent())
	}
}

func TestTheFirstDiskIsRemoved(t *testing.T) {
	f := openForm(t, editable(t, invented.Calm()), editorPath+"?remove=disk-0").shows(`<option value="1"`)
	f.submit("boot_disk", "1").shows("virtio removed At the next start").submit("confirm", "g")
	if f.sent() != `{"boot_disk":1,"remove_disks":[0]}` {
		t.Error(f.sent())
	}

	// While the removal is pending, the only row is disk 1, which stays.
	f = openForm(t, editable(t, invented.Calm(), raftstate.Hardware{DropDisks: []int{0}, BootDisk: new(1)}), editorPath)
	f.submit("remove", "disk-1").shows(`id="disk-0"`).submit("disk-0", "2G").shows("Disk 1: Size 1 GiB 2 GiB Now")
	if f.submit(); f.sent() != `{"disk_bytes":[0,2147483648]}` {
		t.Error(f.sent())
	}
}

func TestAnOutdatedFormKeepsBothChanges(t *testing.T) {
	f := openForm(t, editable(t, invented.Calm()), editorPath).submit("cpus", "2", "vlan-1", "31")
	editable(t, f.site, raftstate.Hardware{Cards: []raftstate.NICConnectionChange{{VLAN: new(99)}}, AddDisks: []raftstate.DiskSpec{{SizeBytes: 1 << 30}}})
	if f.submit().shows("NIC 0: VLAN 20 99", "New disk"); f.status != http.StatusConflict || f.sent() != "" {
		t.Fatal(f.status, f.sent())
	}
	revision := submission(f.page).Get("revision")
	f.site.Refuse = &console.Error{Code: console.CodeOutdated} // it has lost a race
	f.submit().shows("was changed while you were editing")
	f.site.Refuse = nil
	f.submit().submit()
	if all := f.site.Operations(); f.sent() != `{"cards":[{"card":1,"vlan":31}],"cpus":2}` || revision == "" || all[len(all)-1].Body["revision"] != revision {
		t.Error(all)
	}
}

func TestAFormWithoutARevisionChangesNothing(t *testing.T) {
	site := editable(t, invented.Calm())
	if a := post(New(site, nil), "/guests/g/do/hardware", url.Values{"memory": {"4096"}, "cpus": {"2"}, "name": {"g"}}); a.Code != http.StatusConflict || len(site.Operations()) > 0 {
		t.Error(a.Code, site.Operations())
	}
}

func TestTheReviewedGuestIsImported(t *testing.T) {
	f := openForm(t, invented.Calm().WithPast(time.Now()), "/images/pacs.ova/import").shows("In the source VM: VM Network")
	f.submit().shows("select a network, or remove the NIC")
	f.submit("net-0", "lan", "mac-0", "", "mode", "mirror").shows("Review the import", "from Hard disk 1 (pacs-1.vmdk)", "use the ISO image field", "pollux guest import --boot-disk")
	address := submission(f.page)["mac"][0]
	f.shows("lan, " + address + ", e1000").submit()
	var r console.ImportImageRequest
	if err := json.Unmarshal([]byte(f.sent()), &r); err != nil {
		t.Fatal(err, f.sent())
	}
	nics := []raftstate.NetSpec{{MAC: address, Bridge: "lan", Untagged: true, Model: raftstate.NICE1000, SlotNumber: 192}, {MAC: "00:50:56:00:00:02", Bridge: "imaging", VLAN: 30, Model: raftstate.NICE1000}}
	if s := r.Spec; r.Start || r.Guest != "pacs" || !s.Screen || s.Mode != raftstate.Mirror || !reflect.DeepEqual(s.Nets, nics) || s.Disks[0].Bus != raftstate.BusSATA || s.Disks[0].PhysicalBlock != 512 {
		t.Error(f.sent())
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]uint64{
		"40": 40 << 30, "0,125": 128 << 20, ".5 g": 512 << 20, "1.5\u00a0TiB": 3 << 39, "512MB": 512 << 20, "2048 KiB": 2 << 20,
		"20,480": 0, "20.480 MiB": 0, "20 480": 0, "+5G": 0, "1e3": 0, "NaN": 0, "": 0, "0": 0, "5 B": 0, "3 T": 0, strings.Repeat("9", 400): 0,
	} {
		if got, err := parseSize(text, 2<<40); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
}

package member

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/tests/parts"
)

// importerVariable names the executable to which the test binary hands images.ImportCommand.
const importerVariable = "POLLUX_TEST_IMPORTER"

const smallOVF = `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
 xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData" xmlns:vmw="http://www.vmware.com/schema/ovf">
<References><File ovf:id="f" ovf:href="pacs.img"/></References>
<DiskSection><Disk ovf:diskId="d" ovf:fileRef="f" ovf:capacity="2097152"/></DiskSection>
<VirtualSystem ovf:id="pacs"><VirtualHardwareSection>
<Item><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>2</rasd:VirtualQuantity></Item>
<Item><rasd:InstanceID>2</rasd:InstanceID><rasd:ResourceType>4</rasd:ResourceType><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>256</rasd:VirtualQuantity></Item>
<Item><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/d</rasd:HostResource></Item>
<Item><rasd:InstanceID>4</rasd:InstanceID><rasd:ResourceType>10</rasd:ResourceType><rasd:Connection>VM Network</rasd:Connection><rasd:Address>00:50:56:00:00:01</rasd:Address></Item>
<Item><rasd:InstanceID>5</rasd:InstanceID><rasd:ResourceType>10</rasd:ResourceType><rasd:Connection>Imaging</rasd:Connection><rasd:Address>00:50:56:00:00:02</rasd:Address></Item>
<vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi"/>
</VirtualHardwareSection></VirtualSystem></Envelope>`

func smallOVA(disk []byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for i, content := range [][]byte{[]byte(smallOVF), disk} {
		w.WriteHeader(&tar.Header{Name: []string{"pacs.ovf", "pacs.img"}[i], Mode: 0o644, Size: int64(len(content))})
		w.Write(content)
	}
	w.Close()
	return b.Bytes()
}

func (b *browser) fill(fields ...string) {
	b.t.Helper()
	for pair := range slices.Chunk(fields, 2) {
		script := fmt.Sprintf("(document.querySelector(%q).value = %q, document.querySelector(%[1]q).value)", pair[0], pair[1])
		if got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script)); err != nil || got != pair[1] {
			b.t.Fatalf("%s does not take %q: %v", pair[0], pair[1], err)
		}
	}
}

func (b *browser) upload(name string, content []byte, sum string) {
	b.t.Helper()
	path := filepath.Join(b.t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o644); err != nil {
		b.t.Fatal(err)
	}
	b.do("choose "+name, chromedp.WaitEnabled("#upload button"), chromedp.SetUploadFiles("#upload input[type=file]", []string{path}))
	b.fill("#upload [name=sha256]", sum)
	b.press("Upload")
}

// Without a shell, an administrator uploads an ISO image and creates a guest from it on a VLAN, then imports an OVA.
func TestImagesInABrowser(t *testing.T) {
	parts.Need(t, "chromium")
	importer, _ := filepath.Abs("../bin/pollux")
	if _, err := os.Stat(importer); err != nil {
		t.Skip("needs bin/pollux: make build")
	}
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "lan"}}))
	ctx, dir := t.Context(), t.TempDir()
	t.Setenv(importerVariable, importer)
	firmware := config.Firmware{Code: filepath.Join(dir, "flash"), Vars: filepath.Join(dir, "flash")} // which the fake guests don't read
	must(os.WriteFile(firmware.Code, nil, 0o644))
	a, b, w := trio(t, func(m *machine) { m.cfg.APIAddress, m.cfg.Firmware = freeAddress(t), firmware })
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "anna", Role: auth.Administrator})
	must(err)
	p, at := newBrowser(t), "https://"+a.cfg.APIAddress
	p.do("open a file", chromedp.Navigate(at+"/assets/icon.svg"))
	login := fmt.Sprintf("fetch('/api/v1/session', {method: 'POST', body: JSON.stringify({token: %q, cookie: true})}).then((r) => r.status)", u.Token)
	if status, err := chromedp.Run(p.ctx, chromedp.Evaluate[int](login, chromedp.EvalAwaitPromise)); err != nil || status != 200 {
		t.Fatal(status, err)
	}

	p.do("open the storage", chromedp.Navigate(at+"/storage"))
	p.press("Images")
	p.waitForText("No images")
	iso := randomISO(1)
	p.upload("notes.iso", make([]byte, len(iso)), "")
	p.waitForText("not a CD or DVD image")
	p.upload("Debian 12 (1).iso", iso, checksum(nil))
	p.waitForText("checksum mismatch")
	p.screenshot("images-refused")
	p.upload("Debian 12 (1).iso", iso, checksum(iso)+"  debian.iso")
	p.waitForText("Debian-12-1.iso was uploaded")
	p.waitForText("a, b")
	p.screenshot("images")
	p.press("Create guest: Debian-12-1.iso")
	p.waitForText("New guest")
	p.fill("#name", "g", "#memory", "0.25", "#disk-0", "1M", "#net-0", "lan", "#vlan-0", "20", "#host", "a", "#copy", "b")
	p.screenshot("create-from-image")
	p.press("Create guest")
	g := w.sees("it runs", func(g *console.Guest) bool { return g.Mode == raftstate.Protected }) // its state depends on the bridge, which has no uplink
	if g.Spec.CDROM.Medium != "library:Debian-12-1.iso" || g.Spec.Nets[0].VLAN != 20 {
		t.Errorf("%+v", g.Spec)
	}
	p.do("open the images", chromedp.Navigate(at+"/images"))
	p.waitForText("Debian-12-1.iso")
	p.press("Delete: Debian-12-1.iso")
	p.waitForText("is in the CD-ROM drive of g")

	disk := bytes.Repeat([]byte("pacs"), 1<<19)
	p.do("open the images", chromedp.Navigate(at+"/images"))
	p.upload("pacs.ova", smallOVA(disk), "")
	p.waitForText("2 images")
	p.press("Import: pacs.ova")
	p.waitForText("Import pacs.ova")
	p.waitForText("In the source VM: Imaging")
	p.fill("#net-0", "lan", "#net-1", "lan", "#vlan-1", "30")
	p.press("Review")
	p.waitForText("lan, VLAN 30, 00:50:56:00:00:02")
	p.waitForText("(pacs.img), with about 2.0 MiB of data")
	p.screenshot("import-review")
	p.press("Import")
	p.waitForText("from the image pacs.ova")
	w.eventually("the imported guest exists", func() bool {
		g, err = w.client.Guest(ctx, "pacs")
		return err == nil
	})
	p.screenshot("import-task")
	got, err := os.ReadFile(filepath.Join(a.cfg.GuestDir("pacs"), "disk0.raw"))
	if s := g.Spec; err != nil || !bytes.Equal(got, disk) || s.CPUs != 2 || s.MemoryBytes != 256<<20 || s.Firmware != raftstate.FirmwareUEFI || len(s.Nets) != 2 || s.Nets[1].VLAN != 30 {
		t.Errorf("%+v, a disk of %d bytes: %v", s, len(got), err)
	}
	if events, _ := a.client.Events(ctx, 0, "pacs"); !slices.ContainsFunc(events, func(e console.Event) bool { return e.Actor == "user:anna" && e.Detail["what"] == "create" }) {
		t.Errorf("anna has not created it: %+v", events)
	}
	badImports(a, b)
}

// badImports are refused, or fail and leave nothing.
func badImports(a, b *machine) {
	t := a.t
	a.upload("cut.ova", smallOVA(make([]byte, 2<<20))[:1<<20])
	a.upload("outside.vmdk", []byte("# Disk DescriptorFile\nversion=1\ncreateType=\"monolithicFlat\"\nRW 8 FLAT \""+filepath.Join(a.cfg.GuestDir("pacs"), "disk0.raw")+"\" 0\n"))
	options := images.ImportOptions{MemoryBytes: 256 << 20}
	for _, c := range []struct {
		at                 *machine
		image, guest, want string
	}{{b, "pacs.ova", "x", "uploaded to (a)"}, {a, "pacs.ova", "pacs", "already exists"}, {a, "Debian-12-1.iso", "x", "is an ISO image"}, {a, "cut.ova", "x", "cut.ova"}, {a, "outside.vmdk", "x", "outside.vmdk"}} {
		_, err := c.at.client.ImportImage(t.Context(), c.image, console.ImportImageRequest{Guest: c.guest, ImportOptions: options})
		if t.Log(err); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s as %s: %v", c.image, c.guest, err)
		}
	}
	left, _ := filepath.Glob(filepath.Join(a.cfg.StateDir, "*", ".import-*"))
	if _, err := os.Stat(a.cfg.GuestDir("x")); err == nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

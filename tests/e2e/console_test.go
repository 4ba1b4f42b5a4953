package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// webSite is a cluster whose hosts have the storage "bulk", with the console of host a.
type webSite struct {
	*large
	url string
	api *console.Client
}

// newWebSite returns nil outside the test's session.
func newWebSite(t *testing.T) *webSite {
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("needs chromium: tests/setup.sh night")
	}
	if !session(t) {
		return nil
	}
	s := &webSite{large: &large{Stage: newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second}), t: t}}
	s.must(netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	s.must(netlink.AddrAdd(uplinktest.Find(t, string(testbed.Cluster)), &netlink.Addr{IPNet: &net.IPNet{IP: testbed.Cluster.Address(200), Mask: net.CIDRMask(24, 32)}}))
	for _, host := range []string{"b", "a"} {
		n := s.Node(host)
		address := testbed.Cluster.Address(n.Number).String() + ":7702"
		config, err := os.ReadFile(n.ConfigFile)
		s.must(err)
		s.must(os.Mkdir(s.bulk(host), 0o755))
		s.must(os.WriteFile(filepath.Join(s.bulk(host), volume.Marker), nil, 0o644))
		s.must(os.WriteFile(n.ConfigFile, fmt.Appendf(nil, "api_address = %q\n%s\n[storage]\nbulk = %q\n", address, config, s.bulk(host)), 0o600))
		s.must(n.KillDaemon(t.Context()))
		s.must(n.Start())
		s.url, s.api = "https://"+address, n.Client()
	}
	s.must(s.AwaitVoters(t.Context()))
	s.await("both hosts to list their storage", func() bool { all, _ := s.api.Storage(t.Context()); return len(all) == 4 })
	return s
}

func (s *webSite) bulk(host string) string { return filepath.Join(s.Lab.Dir, "bulk-"+host) }

func (s *webSite) onBulk(host, guest string, disk int) bool {
	path, _ := filepath.EvalSymlinks(filepath.Join(s.Node(host).Config.GuestDir(guest), fmt.Sprintf("disk%d.raw", disk)))
	return strings.HasPrefix(path, s.bulk(host))
}

// logIn opens the overview as a new administrator, in a browser of their own.
func (s *webSite) logIn(name string) chromium.User {
	const password = "a-long-password"
	_, err := s.api.AddUser(s.t.Context(), console.AddUserRequest{Name: name, Role: auth.Administrator, Password: password})
	s.must(err)
	u := chromium.User{T: s.t, Tab: chromium.Open(s.t, sessionTime, chromedp.WindowSize(1366, 768), chromedp.Flag("no-proxy-server", true)), Limit: 90 * time.Second}
	chromium.Do(s.t, u.Tab, "log in", chromedp.Navigate(s.url), chromedp.SendKeys(chromedp.CSS("[name=name]"), name), chromedp.SendKeys(chromedp.CSS("[name=password]"), password+"\r"))
	u.Reads("Log out")
	return u
}

func (s *webSite) inspect(u chromium.User, name string) {
	s.t.Helper()
	views := []chromium.View{{Name: "390", Width: 390, Height: 800, Scheme: "light"}, {Name: "1366", Width: 1366, Height: 768, Scheme: "light"}}
	chromium.Inspect(s.t, u.Tab, os.Getenv("POLLUX_SCREENSHOTS"), name, views)
}

func (s *webSite) guestWhen(name, what string, is func(*console.Guest) bool) (g *console.Guest) {
	s.t.Helper()
	s.await(what, func() bool {
		var err error
		g, err = s.api.Guest(s.t.Context(), name)
		return err == nil && is(g)
	})
	return g
}

func (s *webSite) file(name string, content []byte) string {
	path := filepath.Join(s.Lab.Dir, name)
	s.must(os.WriteFile(path, content, 0o644))
	return path
}

func TestManagingAGuestByClicking(t *testing.T) {
	s := newWebSite(t)
	if s == nil {
		return
	}
	ada, ben := s.logIn("ada"), s.logIn("ben")
	ada.Follow("Guests", "New guest", "Add disk", "Add NIC")
	ada.Press("Files on the hosts")
	ada.Fill("", "Name", largeGuest, "Memory", "32 MiB", "vCPUs", "1", "Firmware", "kernel", "Kernel", "builtin:ledger", "Kernel command line", "ip=10.77.0.10/24 quiet=1")
	ada.Fill("Disk 0", "Size", "16 MiB")
	ada.Fill("Disk 1", "Size", "20,480", "Storage", "bulk")
	ada.Fill("NIC 0", "Network", "lan", "VLAN", "20")
	ada.Fill("NIC 1", "Network", "lan", "VLAN", "30")
	ada.Follow("Create guest")
	ada.Reads("Check Disk 1: Size")
	s.inspect(ada, "create")
	ada.Fill("Disk 1", "Size", "24M")
	ada.Follow("Create guest")
	second := s.protected().Spec.Nets[1]
	if second.VLAN != 30 || s.onBulk("a", largeGuest, 0) || !s.onBulk("a", largeGuest, 1) || !s.onBulk("b", largeGuest, 1) {
		t.Fatalf("only disk 1 belongs on bulk, and NIC 1 in VLAN 30: %+v", second)
	}

	// Ben changes a VLAN between Ada's review and her confirmation.
	ada.Follow("Guests", largeGuest, "Hardware", "Edit disk 1")
	ada.Fill("Disk 1", "Size", "48 MiB")
	ada.Follow("Review changes")
	ada.Reads("Disk 1: Size 24 MiB 48 MiB Now")
	ben.Follow("Guests", largeGuest, "Hardware", "Edit NIC 1")
	ben.Fill("NIC 1", "VLAN", "99")
	ben.Follow("Review changes", "Apply")
	ada.Follow("Apply")
	ada.Reads("was changed while you were editing", "NIC 1: VLAN 30 99")
	s.inspect(ada, "outdated")
	ada.Follow("Review changes", "Apply", "Remove NIC 0")
	ada.Reads("removed At the next start")
	s.inspect(ada, "review")
	ada.Fill("", "To confirm", largeGuest)
	ada.Follow("Apply")
	ada.Reads("NIC 0 is removed At the next start")
	s.inspect(ada, "hardware")

	ada.Follow("Overview", "Storage")
	ada.Until(`/%s\s[^]*?of 48 MiB/.test(document.querySelector('[aria-label="bulk on a"]').innerText)`, largeGuest)

	backups := filepath.Join(s.Lab.Dir, "backups")
	s.must(os.Mkdir(backups, 0o755))
	ada.Follow("Backup", "Add policy")
	ada.Fill("", "Name", "nightly", "Schedule", "daily "+time.Now().UTC().Add(12*time.Hour).Format("15:04"), "Directory", backups)
	ada.Follow("Save")
	ada.Reads("Estimated space")
	ada.Follow("Save")
	ada.Reads("1 guest: " + largeGuest)
	ada.Follow("Backup", largeGuest, "Back up now", "Back up now")
	s.guestWhen(largeGuest, "a backup", func(g *console.Guest) bool {
		return g.Backups != nil && g.Backups.Last != nil && g.Backups.Running == nil
	})

	ada.Follow("Summary", "Stop")
	ada.Fill("", "To confirm", largeGuest)
	ada.Follow("Stop")
	ada.Reads(largeGuest + " is stopped")
	ada.Follow("Hardware", "Move disk")
	ada.Fill("", "Disk", "0", "Target storage", "bulk")
	ada.Follow("Save")
	idle := func(g *console.Guest) bool {
		return !slices.ContainsFunc(g.DiskJobs, func(j console.DiskJob) bool { return !j.Done })
	}
	s.guestWhen(largeGuest, "the move", func(g *console.Guest) bool { return g.Spec.Disks[0].Storage == "bulk" && idle(g) })

	ada.Follow("Backup", "Restore points: "+largeGuest, "Restore")
	ada.Fill("", "When finished", "starts", "To confirm", largeGuest)
	ada.Follow("Restore backup", "Restore")
	s.guestWhen(largeGuest, "the restore", func(g *console.Guest) bool { return g.Assignment.Rewound != 0 && idle(g) })
	second.VLAN = 99
	if g := s.protected(); !slices.Equal(g.Spec.Nets, []raftstate.NetSpec{second}) || g.Spec.Disks[1].SizeBytes != 48<<20 || !s.onBulk("a", largeGuest, 0) || !s.onBulk("b", largeGuest, 1) {
		t.Errorf("%+v", g.Spec)
	}
}

const twoDiskOVF = `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
 xmlns:r="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
<References><File ovf:id="f" ovf:href="Röntgen%20(1).img"/><File ovf:id="g" ovf:href="data.img"/><File ovf:id="cd" ovf:href="tools.iso"/></References>
<DiskSection><Disk ovf:diskId="d" ovf:fileRef="f" ovf:capacity="2097152"/><Disk ovf:diskId="e" ovf:fileRef="g" ovf:capacity="1048576"/></DiskSection>
<VirtualSystem ovf:id="ris"><VirtualHardwareSection>
<Item><r:InstanceID>1</r:InstanceID><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>1</r:VirtualQuantity></Item>
<Item><r:InstanceID>2</r:InstanceID><r:ResourceType>4</r:ResourceType><r:AllocationUnits>byte * 2^20</r:AllocationUnits><r:VirtualQuantity>256</r:VirtualQuantity></Item>
<Item><r:InstanceID>3</r:InstanceID><r:ResourceType>17</r:ResourceType><r:HostResource>ovf:/disk/d</r:HostResource></Item>
<Item><r:InstanceID>4</r:InstanceID><r:ResourceType>17</r:ResourceType><r:HostResource>ovf:/disk/e</r:HostResource></Item>
<Item><r:InstanceID>5</r:InstanceID><r:ResourceType>10</r:ResourceType><r:Connection>lan</r:Connection><r:Address>00:50:56:00:00:01</r:Address></Item>
<Item><r:InstanceID>6</r:InstanceID><r:ResourceType>10</r:ResourceType><r:Connection>Imaging VLAN 30</r:Connection></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>`

func TestImportingAnOVFByClicking(t *testing.T) {
	s := newWebSite(t)
	if s == nil {
		return
	}
	disks := [][]byte{bytes.Repeat([]byte("boot"), 1<<19), bytes.Repeat([]byte("data"), 1<<18)}
	files := []string{s.file("Röntgen (1).img", disks[0]), s.file("ris.ovf", []byte(twoDiskOVF)), s.file("tools.iso", []byte("odd")), s.file("data.img", disks[1])}
	ada := s.logIn("ada")
	ada.Follow("Guests", "Import")
	ada.Choose(files[:2]...)
	ada.Press("Upload")
	ada.Reads("Select ris.ovf together with data.img.")
	s.inspect(ada, "upload")
	ada.Choose(files...)
	ada.Follow("Upload", "Add disk")
	ada.Fill("Disk 1", "Storage", "bulk", "Bus", "nvme")
	ada.Fill("Disk 2", "Size", "1 GiB")
	ada.Fill("NIC 1", "Network", "lan")
	ada.Follow("Review")
	s.inspect(ada, "import")
	review := chromium.Text(ada.Tab)
	if strings.Contains(review, "not found on this host") {
		t.Errorf("the review misses a bridge that exists:\n%s", review)
	}
	ada.Follow("Import")
	spec := s.guestWhen("ris", "the import", func(*console.Guest) bool { return true }).Spec
	if len(spec.Nets) != 2 || !strings.Contains(review, "lan, VLAN 30, "+spec.Nets[1].MAC) || spec.Nets[1].VLAN != 30 || len(spec.Disks) != 3 || spec.Disks[1].Bus != raftstate.BusNVMe {
		t.Errorf("%+v after the review\n%s", spec, review)
	}
	for i, want := range disks {
		got, err := os.ReadFile(filepath.Join(s.Node("a").Config.GuestDir("ris"), fmt.Sprintf("disk%d.raw", i)))
		if !bytes.Equal(got, want) || s.onBulk("a", "ris", i) != (i == 1) {
			t.Errorf("disk %d has other data, or is on the wrong storage: %v", i, err)
		}
	}

	// A second copy needs another name and MAC address.
	ada.Follow("Guests", "Import", "Import: ris.ova", "Remove NIC 1", "Review")
	ada.Reads("Check Name")
	ada.Fill("", "Name", "copy")
	ada.Follow("Review")
	ada.Reads("Check NIC 0: MAC address")
	ada.Fill("NIC 0", "MAC address", "")
	ada.Follow("Review", "Import")
	s.guestWhen("copy", "the second import", func(g *console.Guest) bool { return len(g.Spec.Nets) == 1 })
}

// expireAt replaces the browser's cookie with the one that it would have if it had been idle for so long that the session ends then.
func (s *webSite) expireAt(u chromium.User, end time.Time) {
	member, err := pki.Load(s.Node("a").Config.PKIDir())
	s.must(err)
	jar, err := chromedp.Call(u.Tab, network.GetCookies, network.GetCookiesParams{})
	s.must(err)
	sessionVerifier := sessions.Verifier{Open: member.Open, Ended: func(string) bool { return false },
		VerifyUser: func(g sessions.Grant, _ string, _ auth.Signed) (auth.User, error) {
			return auth.User{Name: g.User}, nil
		}}
	login, _, err := sessionVerifier.Parse(jar.Cookies[slices.IndexFunc(jar.Cookies, func(c *network.Cookie) bool { return c.Name == sessions.CookieName })].Value, time.Now())
	s.must(err)
	s.must(login.Renew(member.Sign, end.Add(-sessions.IdleTimeout)))
	_, err = chromedp.Call(u.Tab, network.SetCookie, network.SetCookieParams{Name: sessions.CookieName, Value: login.String(), URL: s.url, Path: "/", Secure: new(true), HTTPOnly: new(true)})
	s.must(err)
}

func TestAnUploadOutlastsTheIdleTime(t *testing.T) {
	s := newWebSite(t)
	if s == nil {
		return
	}
	ada := s.logIn("ada")
	throttle := func(bytesPerSecond float64) {
		_, err := chromedp.Call(ada.Tab, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{
			MatchedNetworkConditions: []*network.Conditions{{DownloadThroughput: -1, UploadThroughput: bytesPerSecond}}})
		s.must(err)
	}
	// reconnect does what the page does once a minute.
	reconnect := func() { ada.Until("document.dispatchEvent(new Event('visibilitychange'))") }
	ada.Follow("Storage", "Images")
	throttle(128 << 10)
	ada.Choose(s.file("big.raw", make([]byte, 48<<20)))
	ada.Press("Upload")
	s.await("the upload to be listed", func() bool {
		out, _ := s.Node("w").Command(t.Context(), "", "tasks", "--open")
		return strings.Contains(out, "upload the image big.raw")
	})

	end := time.Now().Add(30 * time.Second)
	s.expireAt(ada, end)
	s.await("the idle time to pass", func() bool { return time.Since(end) > time.Second })
	status, err := chromedp.Run(ada.Tab, chromedp.Evaluate[int]("fetch('/api/v1/session').then(r => r.status)", chromedp.EvalAwaitPromise))
	if status != 200 {
		t.Fatalf("the session has ended during the upload: %d, %v", status, err)
	}

	// A session also ends after twelve hours. Then the login page waits for the upload.
	s.expireAt(ada, time.Now().Add(-time.Minute))
	reconnect()
	ada.Reads("not live", "Keep this page open")
	throttle(-1)
	ada.Until("location.pathname === '/login'")
	if all, err := s.api.Images(t.Context()); err != nil || len(all) != 1 {
		t.Error(all, err)
	}
}

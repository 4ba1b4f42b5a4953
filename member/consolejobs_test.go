package member

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/chromium"
)

const consolePassword = "correct horse battery"

// visitor is a user of a member's web console, in a browser of their own.
type visitor struct {
	chromium.User
	at string
}

func (m *machine) visitor(name, password string) visitor {
	m.t.Helper()
	v := visitor{chromium.User{T: m.t, Tab: chromium.Open(m.t, 3*limit, chromedp.WindowSize(1280, 800)), Limit: time.Minute}, "https://" + m.cfg.APIAddress}
	v.logIn(name, password)
	return v
}

func (v visitor) logIn(name, password string) {
	v.T.Helper()
	v.open("/login")
	chromium.Do(v.T, v.Tab, "log in", chromedp.SendKeys(chromedp.CSS("[name=name]"), name), chromedp.SendKeys(chromedp.CSS("[name=password]"), password+"\r"))
	v.Reads("Log out")
}

func (v visitor) open(path string) {
	v.T.Helper()
	chromium.Do(v.T, v.Tab, "open "+path, chromedp.Navigate(v.at+path))
}

func (v visitor) colour(want string) {
	v.T.Helper()
	v.Until("document.querySelector('h1').className === %q", want)
}

// wrongAt waits for an error beside a field, which must still have its value.
func (v visitor) wrongAt(name, value string) {
	v.T.Helper()
	v.Until("(e => e.ariaInvalid && e.value === %q && e.closest('label').querySelector('.bad').innerText)(document.querySelector('main [name=%s]'))", value, name)
}

func (v visitor) inspect(name string) {
	v.T.Helper()
	views := []chromium.View{{Name: "390", Width: 390, Height: 800, Scheme: "light"}, {Name: "1280", Width: 1280, Height: 800, Scheme: "light"}}
	chromium.Inspect(v.T, v.Tab, os.Getenv("POLLUX_SCREENSHOTS"), "job-"+name, views)
}

// consoleTrio returns a cluster, and its administrator at the console of the witness.
func consoleTrio(t *testing.T) (a, b, w *machine, ada visitor) {
	parts.Need(t, "chromium")
	a, b, w = trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	succeeds(t, second(w.client.AddUser(t.Context(), console.AddUserRequest{Name: "ada", Role: auth.Administrator, Password: consolePassword})))
	return a, b, w, w.visitor("ada", consolePassword)
}

// enableCodes fills in the page that shows a new secret.
func (v visitor) enableCodes(password string) {
	v.T.Helper()
	v.Reads("Code from the app")
	text, err := chromedp.Run(v.Tab, chromedp.Evaluate[string]("document.querySelector('[name=secret]').value"))
	secret, failed := passwd.ParseSecret(text)
	if err = cmp.Or(err, failed); err != nil {
		v.T.Fatal(err)
	}
	mac := hmac.New(sha1.New, secret) // RFC 6238
	_ = binary.Write(mac, binary.BigEndian, time.Now().Unix()/30)
	sum := mac.Sum(nil)
	v.Fill("", "Code from the app", fmt.Sprintf("%06d", binary.BigEndian.Uint32(sum[sum[19]&15:])&0x7fffffff%1_000_000), "Your password", password)
	v.Follow("Enable one-time codes")
	v.Reads("You log in with a password and a one-time code")
}

func TestUsersInABrowser(t *testing.T) {
	_, _, w, ada := consoleTrio(t)
	ada.Follow("Settings", "New user")
	ada.Fill("", "Name", "ben", "Role", "operator", "New password", "short", "Confirm", "short")
	ada.Follow("Create user")
	ada.wrongAt("password", "")
	ada.inspect("new-user")
	ada.Fill("", "New password", consolePassword, "Confirm", consolePassword)
	ada.Follow("Create user")
	ada.Reads("ben operator")
	ben := w.visitor("ben", consolePassword)
	ben.Reads("ben, operator")

	ada.Follow("ben", "Change role")
	ada.Fill("", "Role", "auditor")
	ada.Follow("Change role")
	ada.Reads("Role: auditor")
	ben.Reads("Log in to Pollux")
	ada.Follow("Set password")
	ada.Fill("", "New password", consolePassword+"2", "Confirm", consolePassword+"2")
	ada.Follow("Set password")
	ben.logIn("ben", consolePassword+"2")
	ben.Reads("ben, auditor")
	ada.Reads("on w")
	ada.inspect("user")
	ada.Follow("End", "End sessions")
	ben.Reads("Log in to Pollux")

	ada.open("/users/ada")
	ada.Follow("Change role")
	ada.Fill("", "Role", "viewer")
	ada.Follow("Change role")
	ada.Reads("no administrator who can log in would remain")

	ada.Follow("Users", "Require one-time codes")
	ada.Reads("must enable one-time codes before they can continue: ada, ben")
	ada.Follow("Require one-time codes")
	ada.enableCodes(consolePassword)
	ben.logIn("ben", consolePassword+"2")
	ben.Reads("This cluster requires one-time codes")
	ben.inspect("enroll")
	ben.enableCodes(consolePassword + "2")
	ben.Follow("Overview")
	ada.Follow("Users")
	ada.inspect("users")
	ada.Follow("ben", "Reset one-time codes")
	ada.Fill("", "To confirm", "ben")
	ada.Follow("Reset one-time codes")
	ben.Reads("Log in to Pollux")
	ben.logIn("ben", consolePassword+"2")
	ben.Reads("This cluster requires one-time codes")
}

func TestPagesTellTheTruth(t *testing.T) {
	a, b, w, ada := consoleTrio(t)
	ctx := t.Context()
	w.make("g", spec(), protectedBy("a", "b"))

	ada.Follow("Hosts", "b", "Enter maintenance", "Hosts")
	ada.Reads("1 is in maintenance", "host, in maintenance", "a must stay on")
	ada.inspect("maintenance")
	ada.Follow("b", "Exit maintenance")
	w.sees("protected", protectedBy("a", "b"))

	refuser := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer refuser.Close()
	ada.open("/new-receiver/webhook")
	ada.Fill("", "Name", "chat", "URL", refuser.URL)
	ada.Follow("Add receiver", "Send a test to chat", "Back to the receivers")
	ada.Reads("1 of 1 receiver cannot be reached", "can't be delivered to the receiver chat")
	ada.colour("warn")
	w.task("test an alert receiver", tasks.Failed)

	ada.open("/guests/g/do/hardware")
	ada.Fill("", "vCPUs", "3")
	ada.Follow("Review changes", "Apply")
	if task := w.task("set the hardware of g", tasks.Done); !regexp.MustCompile(`cpus\W+3.*it was.*cpus\W+1`).MatchString(task.Text) {
		t.Errorf("the task is to %s", task.Text)
	}

	dir, err := os.MkdirTemp("/var/tmp", "pollux-plan")
	succeeds(t, err)
	defer os.RemoveAll(dir)
	plan := console.BackupPlan{Directory: dir, When: "daily " + time.Now().UTC().Add(12*time.Hour).Format("15:04")}
	succeeds(t, second(w.client.SetBackupPlan(ctx, "g", console.SetBackupPlanRequest{BackupPlan: plan})))
	ada.open("/guests/g/do/backup-run")
	ada.Follow("Back up now", "Backup")
	ada.Reads("All guests have a backup")
	ada.colour("ok")
	ada.open("/holds/_all/do/place")
	ada.Follow("Hold restore points", "Backup")
	ada.Reads("On hold:")
	ada.colour("warn")
	succeeds(t, second(w.client.ReleaseHold(ctx, console.HoldRequest{All: true})))
	succeeds(t, os.Rename(dir, dir+".away"))
	defer os.RemoveAll(dir + ".away")
	succeeds(t, second(w.client.RunBackupPlan(ctx, "g", console.BackupOrder{})))
	ada.Reads("The last scheduled backup of 1 guest failed")
	ada.inspect("backups")

	// A mirrored guest waits for another one, which never comes up.
	db, app := mirrorSpec(), mirrorSpec()
	db.Cmdline, app.StartAfter = "agent", []string{"db"}
	w.make("db", db, mirroredOn("a"))
	a.simulate("db", guestIsUp)
	w.make("app", app, mirroredOn("a"))
	ada.Follow("Overview")
	a.fails()
	b.finds("app", "waits", func(g *console.Guest) bool { return g.State == "starting" && g.Primary == "b" })
	ada.Reads("Guest app has not started yet", "lost open connections", "app will restart on b")
	ada.Until("!/nothing was lost/i.test(document.body.innerText)")
	ada.colour("bad")
	ada.inspect("outage")
	ada.open("/search?q=incident+app")
	ada.Until(`document.querySelector('.found a[href^="/incidents/"]')`)
	ada.open("/reports")
	ada.Until(`/^Uptime [\d.]+ %% in .* of downtime .* 1 incident; time with one copy: 0s planned, \S+ unplanned$/.test(document.querySelector('h1').innerText)`)
	ada.inspect("report")
	ada.Follow("Log out")
	w.eventually("the logout is no task", func() bool {
		all, err := w.client.Tasks(ctx, console.TasksQuery{Limit: 1000})
		return err == nil && !slices.ContainsFunc(all.Tasks, func(t console.Task) bool { return strings.Contains(t.Text, "log out") })
	})
}

func TestJobsInABrowser(t *testing.T) {
	a, _, w, _ := consoleTrio(t)
	ada, ctx := a.visitor("ada", consolePassword), t.Context()
	s := spec()
	s.Disks[0].SizeBytes = 1 << 20
	w.make("g", s, protectedBy("a", "b"))
	dir, err := os.MkdirTemp("/var/tmp", "pollux-plan")
	succeeds(t, err)
	defer os.RemoveAll(dir)

	ada.Follow("Backup", "Sites", "Receive site copies on this host")
	ada.Fill("", "Site name", "north", "Directory", dir+"/missing", "Quota", "10")
	ada.Follow("Receive copies")
	ada.wrongAt("directory", dir+"/missing")
	ada.inspect("site")
	succeeds(t, os.Mkdir(dir+"/missing", 0o700))
	ada.Follow("Receive copies", "Back", "Change settings: north")
	ada.Fill("", "Quota", "20")
	ada.Follow("Change settings")
	if all, err := a.client.Sites(ctx); err != nil || all[0].From.QuotaBytes != 20<<30 {
		t.Errorf("%+v, %v", all, err)
	}

	ada.Follow("Encryption keys")
	ada.Fill("", "Recovery key", "AGE-SECRET-KEY-1MISTYPED")
	ada.Follow("Add key")
	ada.wrongAt("secret", "AGE-SECRET-KEY-1MISTYPED")
	ada.Follow("Cancel", "Generate a key")
	ada.inspect("key")
	file, err := chromedp.Run(ada.Tab, chromedp.Evaluate[string]("atob(document.querySelector('a[download]').href.split(',')[1])"))
	succeeds(t, err)
	keys, err := encryption.Parse(file)
	succeeds(t, err)
	ada.Until("document.querySelector('[name=saved]').checked = true")
	ada.Follow("Enable encryption permanently")
	ada.Reads("Encryption is on", keys.Public()[0].ID())

	w.halts("g")
	succeeds(t, os.WriteFile(filepath.Join(a.cfg.GuestDir("g"), "disk0.raw"), bytes.Repeat([]byte("g"), 1<<20), 0o600))
	ada.Follow("Guests", "g", "Clone")
	ada.Fill("", "New guest name", "twin", "Storage", "default")
	ada.Follow("Clone")
	w.finds("twin", "exists", func(*console.Guest) bool { return true })
	ada.open("/guests/g/do/backup")
	ada.Fill("", "Directory", dir)
	ada.Follow("Back up to a directory")
	ada.Reads(", encrypted")
	ada.Follow("All backups, snapshots and site copies")
	ada.Fill("", "Directory", "backups")
	ada.Follow("Scan")
	ada.wrongAt("directory", "backups")
	ada.inspect("scan")

	ada.open("/guests/g/do/delete")
	ada.Fill("", "To confirm", "g")
	ada.Follow("Delete", "Backup", "Restore points: g")
	ada.Reads("g has 1 restore point")
	ada.Follow("Storage")
	ada.Reads("g deleted guest")
	ada.inspect("storage")
	succeeds(t, second(w.client.PlaceHold(ctx, console.HoldRequest{All: true})))
	ada.Follow("Purge g on a")
	ada.Fill("", "To confirm", "a")
	ada.Follow("Purge a deleted guest")
	ada.Reads("The request was refused", "hold")
	succeeds(t, second(w.client.ReleaseHold(ctx, console.HoldRequest{All: true})))
	ada.Fill("", "To confirm", "a")
	ada.Follow("Purge a deleted guest")
	if left, err := os.ReadDir(filepath.Join(a.cfg.StateDir, "deleted")); err != nil || len(left) > 0 {
		t.Errorf("after the purge: %v, %v", left, err)
	}
	a.diskHolds("twin", strings.Repeat("g", 1<<20))

	ada.open("/guests/twin/do/rename")
	ada.Fill("", "New name", "Not valid")
	ada.Follow("Rename")
	ada.wrongAt("new_name", "Not valid")
	ada.Fill("", "New name", "sibling")
	ada.Follow("Rename", "sibling")
	ada.Reads("sibling is stopped")

	ada.open("/events?actor=ada")
	ada.Reads("ada purged the files of a deleted guest")
	ada.open("/search?q=sealed+logs")
	ada.Until(`document.querySelector('.found a[href="/seals"]')`)
}

package hostfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// host makes files in a directory that every user may enter. A name that ends in a slash is a directory, one with "->" a link.
func host(t *testing.T, files ...string) (root string, at func(string) string) {
	t.Helper()
	root, err := os.MkdirTemp("/var/tmp", "hostfile")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(root) })
	if err := os.Chmod(root, 0o755); err != nil {
		t.Fatal(err)
	}
	at = func(name string) string { return filepath.Join(root, name) }
	for _, name := range files {
		name, target, link := strings.Cut(name, " -> ")
		if err := os.MkdirAll(filepath.Dir(at(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		switch {
		case link && !filepath.IsAbs(target):
			err = os.Symlink(target, at(name))
		case link:
			err = os.Symlink(at(target), at(name))
		case strings.HasSuffix(name, "/"):
			err = os.MkdirAll(at(name), 0o755)
		default:
			err = os.WriteFile(at(name), []byte(name), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return root, at
}

func TestWhatGuestsBootFrom(t *testing.T) {
	_, at := host(t,
		"images/vmlinuz", "images/deep/initrd", "images/out -> /secret/key", "images/up -> ../secret/key", "images/within -> /images/vmlinuz", "images/chain -> /images/out",
		"secret/key", "private/notes", "other -> /images", "images-too/vmlinuz",
		"state/pki/ca.key", "state/keys/1.key", "state/events.jsonl", "state/raft/raft.db", "state/raft.reverted-1/raft.db", "state/guests/db/disk0.raw", "state/guests/db/vmlinuz", "state/guests/web/disk0.raw",
		"state/guests/db/planted -> /state/pki/ca.key", "state/deleted/old-7/disk0.raw", "state/former-1/pki/ca.key", "state/pki.joining/host.key",
		"state/kernels/vmlinuz", "run/certificates/host.key", "fence.secrets")
	if err := errors.Join(os.Chmod(at("secret/key"), 0o600), os.Chmod(at("private"), 0o700), os.Chmod(at("state"), 0o700)); err != nil {
		t.Fatal(err)
	}
	base := Rules{State: at("state"), Own: at("state/guests/db"), Closed: []string{at("run"), at("fence.secrets")}}
	byRoot, byUser, dirs, all := base, base, base, base
	byUser.Public = true
	dirs.Public, dirs.Dirs = true, []string{at("nowhere"), at("images")}
	all.Dirs = []string{"/"}
	const root, user, listed, everything = 1, 2, 4, 8
	for name, allowed := range map[string]int{
		"images/vmlinuz":                   root | user | listed | everything,
		"images/deep/initrd":               root | user | listed | everything,
		"images/within":                    root | user | listed | everything,
		"images/deep/../vmlinuz":           root | user | listed | everything,
		"other/vmlinuz":                    root | user | listed | everything, // it lies there, by whatever way it is reached
		"images/out":                       root | everything,
		"images/up":                        root | everything,
		"images/chain":                     root | everything,
		"images/../secret/key":             root | everything,
		"secret/key":                       root | everything,
		"private/notes":                    root | everything,
		"images-too/vmlinuz":               root | user | everything,
		"state/kernels/vmlinuz":            root | everything,
		"state/guests/db/disk0.raw":        root | user | listed | everything,
		"state/guests/db/vmlinuz":          root | user | listed | everything,
		"state/guests/db/planted":          0,
		"state/guests/web/disk0.raw":       0,
		"state/guests/db/../../pki/ca.key": 0,
		"state/pki/ca.key":                 0,
		"state/keys/1.key":                 0,
		"state/events.jsonl":               0,
		"state/raft/raft.db":               0,
		"state/raft.reverted-1/raft.db":    0,
		"state/deleted/old-7/disk0.raw":    0,
		"state/former-1/pki/ca.key":        0,
		"state/pki.joining/host.key":       0,
		"run/certificates/host.key":        0,
		"fence.secrets":                    0,
	} {
		for bit, rules := range map[int]Rules{root: byRoot, user: byUser, listed: dirs, everything: all} {
			path := filepath.Dir(at("x")) + "/" + name // as it is given, not cleaned
			b, err := rules.Read(path, 1<<10)
			switch {
			case allowed&bit != 0 && (err != nil || len(b) == 0):
				t.Errorf("%s, rules %d: %v", name, bit, err)
			case allowed&bit == 0 && (!errors.Is(err, ErrForbidden) || b != nil):
				t.Errorf("%s, rules %d: %q, %v; want it forbidden", name, bit, b, err)
			}
		}
	}
	if err := dirs.Check(at("secret/key")); err == nil || !strings.Contains(err.Error(), at("images")) || !strings.Contains(err.Error(), "[files]") {
		t.Errorf("the error does not explain what helps: %v", err)
	}
	if err := (Rules{}).Check(at("secret/key")); err != nil {
		t.Errorf("without rules: %v", err)
	}
}

// What is no file is not opened: that may hang, or do something.
func TestNoFiles(t *testing.T) {
	root, at := host(t, "file")
	if err := unix.Mkfifo(at("pipe"), 0o644); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{root: "not a regular file", at("pipe"): "not a regular file", at("none"): "no such file", at("file") + "/x": "not a directory"} {
		if _, err := (Rules{}).Open(path); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	if _, err := (Rules{}).Read(at("file"), 3); err == nil || !strings.Contains(err.Error(), "4 bytes") {
		t.Errorf("a file that is too long: %v", err)
	}
}

// The file that was checked is the one that is read, even if its name resolves to another by then.
func TestAFileThatIsExchanged(t *testing.T) {
	_, at := host(t, "images/vmlinuz", "secret", "images/link -> /secret")
	if err := os.Chmod(at("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				_ = unix.Renameat2(unix.AT_FDCWD, at("images/vmlinuz"), unix.AT_FDCWD, at("images/link"), unix.RENAME_EXCHANGE)
			}
		}
	}()
	rules := Rules{Dirs: []string{at("images")}}
	for range 2000 {
		f, err := rules.Open(at("images/vmlinuz"))
		if err != nil {
			continue
		}
		b, err := io.ReadAll(f)
		f.Close()
		if err != nil || string(b) != "images/vmlinuz" {
			t.Errorf("%q, %v", b, err)
			break
		}
	}
	close(stop)
	<-stopped
}

func TestWhereDumpsGo(t *testing.T) {
	_, at := host(t, "dumps/", "dumps/old", "dumps/etc -> /system", "system/", "srv/", ".ssh/", "state/guests/", "dumps/dangling -> /system/new", "real -> /dumps")
	before := systemDirs
	systemDirs = []string{at("system")} // and nothing of this machine's own
	t.Cleanup(func() { systemDirs = before })
	anywhere := Targets{Closed: []string{at("state")}}
	listed := Targets{Closed: []string{at("state")}, Dirs: []string{at("dumps")}}
	for name, want := range map[string][2]error{ // anywhere, listed
		"dumps/new":          {nil, nil},
		"real/other":         {nil, nil},
		"srv/new":            {nil, ErrForbidden},
		"dumps/old":          {os.ErrExist, os.ErrExist},
		"dumps/dangling":     {os.ErrExist, os.ErrExist},
		"dumps/etc/x.pollux": {ErrForbidden, ErrForbidden},
		"dumps/../srv/a":     {nil, ErrForbidden},
		".ssh/keys":          {ErrForbidden, ErrForbidden},
		".profile":           {ErrForbidden, ErrForbidden},
		"state/new":          {ErrForbidden, ErrForbidden},
		"state/guests/x":     {ErrForbidden, ErrForbidden},
		"none/new":           {os.ErrNotExist, os.ErrNotExist},
	} {
		for i, targets := range []Targets{anywhere, listed} {
			f, err := targets.Create(at(name))
			if !errors.Is(err, want[i]) {
				t.Errorf("%s, %d: %v, want %v", name, i, err, want[i])
			}
			if err != nil {
				continue
			}
			if info, err := f.Stat(); err != nil || info.Mode() != 0o600 {
				t.Errorf("%s: %v, %v", name, info.Mode(), err)
			}
			f.Close()
			if err := os.Remove(at(name)); err != nil {
				t.Error(err)
			}
		}
	}
	if b, err := os.ReadFile(at("dumps/old")); err != nil || string(b) != "dumps/old" {
		t.Errorf("a file that was there has %q, %v", b, err)
	}
}

// Only the names are checked here: nothing is created.
func TestDumpsStayOutOfTheSystem(t *testing.T) {
	for path, want := range map[string]error{
		"/etc/cron.d/x": ErrForbidden, "/usr/lib/x": ErrForbidden, "/root/.ssh/authorized_keys": ErrForbidden, "/var/spool/cron/crontabs/root": ErrForbidden,
		"/var/tmp/x": nil, "/root/x": nil, "/srv/x": nil,
	} {
		if err := (Targets{}).check("", newLocation(path)); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", path, err, want)
		}
	}
}

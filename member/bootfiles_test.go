package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Each host decides which of its files guests may boot from. An API user gets no file that they could not read on that
// host, and a guest whose replica a host rejects reports that.
func TestBootFiles(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dir, err := os.MkdirTemp("/var/tmp", "boot")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	allowed, public, secret := filepath.Join(dir, "images", "vmlinuz"), filepath.Join(dir, "vmlinuz"), filepath.Join(dir, "key")
	if err := errors.Join(os.Chmod(dir, 0o755), os.Mkdir(filepath.Dir(allowed), 0o755), os.WriteFile(allowed, []byte("k"), 0o600),
		os.WriteFile(public, []byte("k"), 0o644), os.WriteFile(secret, []byte("k"), 0o600)); err != nil {
		t.Fatal(err)
	}
	a := newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	b := joinAs(t, a, "b", "host")
	w := joinAs(t, a, "w", "witness")
	a.counts(3)
	w.counts(3)
	u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Administrator})
	if err != nil {
		t.Fatal(err)
	}
	ada, err := console.NewUserClient("a@"+a.cfg.APIAddress, u.Token)
	if err != nil {
		t.Fatal(err)
	}
	create := func(c *console.Client, name, kernel, initrd string) error {
		s := spec()
		s.Kernel, s.Initrd = kernel, initrd
		_, err := c.Create(ctx, console.CreateRequest{Name: name, Spec: s, DryRun: name == "dry"})
		return err
	}
	key := filepath.Join(a.cfg.PKIDir(), "ca.key")
	for what, try := range map[string]func() error{
		"the cluster's key, by a user":       func() error { return create(ada, "g", public, key) },
		"the cluster's key, by root":         func() error { return create(a.client, "g", public, key) },
		"another host's key":                 func() error { return create(ada, "g", filepath.Join(b.cfg.PKIDir(), "host.key"), "") },
		"what not everybody may read":        func() error { return create(ada, "g", secret, "") },
		"the same, and he only wants to ask": func() error { return create(ada, "dry", secret, "") },
	} {
		if err := try(); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "does not allow that file") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := errors.Join(create(ada, "his", public, ""), create(a.client, "g", secret, public)); err != nil {
		t.Fatal(err)
	}
	if g, err := a.client.Guest(ctx, "his"); err != nil || !g.Spec.UserFiles {
		t.Errorf("a user's guest: %+v, %v", g, err)
	}
	// He may be able to replace the file that he has named, so root's copy of his guest must not read more than his own.
	a.does(a.client.Clone(ctx, "his", console.RestoreRequest{As: "copy"}))
	if g := a.finds("copy", "there", func(*console.Guest) bool { return true }); !g.Spec.UserFiles {
		t.Errorf("root's clone of a user's guest: %+v", g.Spec)
	}
	if _, err := a.client.Start(ctx, "g", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	for _, p := range a.sees("protected", protectedBy("a", "b")).Processes {
		if env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID)); err != nil || !strings.Contains(string(env), ipc.BootFilesVariable+`={"state":"`) {
			t.Errorf("the process on %s does not know the rules: %v", p.Host, err)
		}
	}

	// Users other than root may write to backups, so the boot files that a backup names are treated as user input.
	if _, err := a.client.Backup(ctx, "g", console.BackupRequest{Directory: dir, Series: true}); err != nil {
		t.Fatal(err)
	}
	a.eventually("root's restore of a backup that names a secret is refused", func() bool {
		_, err := a.client.Restore(ctx, "g", console.RestoreRequest{Directory: dir, As: "restored", DryRun: true})
		if err == nil {
			t.Fatal("a backup may name what not everybody may read")
		}
		return strings.Contains(err.Error(), "does not allow that file") // until then the backup is not whole
	})

	// From now on b has directories for that, and the guest's files are elsewhere.
	b.stop()
	b.cfg.Files.Boot = []string{filepath.Dir(allowed)}
	b.start()
	b.eventually("an alarm reports it while the replica is still there", func() bool {
		s, err := a.client.Status(ctx)
		return err == nil && strings.Contains(strings.Join(s.Alarms, "\n"), "b: guest g would be unable to restart or")
	})
	if g := a.sees("protected", protectedBy("a", "b")); g.State == "" {
		t.Errorf("%+v", g)
	}
	b.stop()
	killAll(b)
	b.start()
	b.catchesUp()
	g := a.sees("without protection, and why", func(g *console.Guest) bool {
		return g.Mode == raftstate.Solo && strings.Contains(g.Detail, "b: this host does not allow that file") && strings.Contains(g.Detail, filepath.Dir(allowed))
	})
	if s, err := a.client.Status(ctx); err != nil || !strings.Contains(strings.Join(s.Alarms, "\n"), "guest g is not protected (solo): b: this host does not allow that file") {
		t.Errorf("alarms %q of %+v, %v", s.Alarms, g, err)
	}
	a.counts(3) // a host that is away is not asked
	if err := create(a.client, "other", public, ""); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "b: ") || strings.Contains(err.Error(), "a: ") {
		t.Errorf("a file that one of two hosts allows: %v", err)
	}
	if err := create(ada, "other", allowed, ""); err == nil {
		t.Error("a lets a user have what not everybody may read")
	}
	if err := create(a.client, "other", allowed, ""); err != nil {
		t.Errorf("a file that both allow: %v", err)
	}
	a.eventually("the event log has the reason as worded in the status", func() bool {
		events, err := a.client.Events(ctx, 200, "g")
		g, err2 := a.client.Guest(ctx, "g")
		return errors.Join(err, err2) == nil && slices.ContainsFunc(events, func(e console.Event) bool {
			reason, _ := e.Detail["reason"].(string)
			return e.Kind == "fault" && e.Detail["what"] == "the guest is not protected" && reason != "" && strings.HasPrefix(g.Detail, reason)
		})
	})
}

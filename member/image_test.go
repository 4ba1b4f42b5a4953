package member

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// An operator puts an image on one host, or on both, and creates the guest from another machine. It starts where the
// image is, and no image is overwritten to make a replica.
func TestGuestStartsWhereItsImageLies(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	image := bytes.Repeat([]byte{0x17}, 4096)
	put := func(m *machine, guest string) string {
		t.Helper()
		path := filepath.Join(m.cfg.GuestDir(guest), "disk0.raw")
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, image, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	isProtected := func(name, primary string) {
		t.Helper()
		w.eventually("it is protected", func() bool {
			g, err := w.client.Guest(t.Context(), name)
			if err == nil && g.State == "protected" && g.Primary != primary {
				t.Fatalf("guest %s runs on %s, its image is on %s", name, g.Primary, primary)
			}
			return err == nil && g.State == "protected"
		})
	}
	started := func(name, primary string) {
		t.Helper()
		if _, err := w.client.Create(t.Context(), console.CreateRequest{Name: name, Spec: spec(), Start: true}); err != nil {
			t.Fatal(err)
		}
		isProtected(name, primary)
	}

	put(b, "one")
	started("one", "b")

	put(a, "both")
	path := put(b, "both")
	started("both", "a")
	if kept, err := os.ReadFile(path + ".aside"); err != nil || !bytes.Equal(kept, image) {
		t.Errorf("b's image: %v", err)
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the replica's disk would take b's image for its own: %v", err)
	}

	// The guest was there before its image.
	if _, err := w.client.Create(t.Context(), console.CreateRequest{Name: "late", Spec: spec()}); err != nil {
		t.Fatal(err)
	}
	put(b, "late")
	if _, err := w.client.Start(t.Context(), "late", console.StartRequest{}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "`pollux guest hosts late b,a`") {
		t.Errorf("it starts without its image: %v", err)
	}
	if _, err := w.client.SetHosts(t.Context(), "late", console.SetHostsRequest{Hosts: []string{"b", "a"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Start(t.Context(), "late", console.StartRequest{}); err != nil {
		t.Fatal(err)
	}
	isProtected("late", "b")
}

package e2e

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// The processes of a real guest open a library image, also in a drill and on a host that was down during the upload.
func TestImageLibrary(t *testing.T) {
	if !session(t) {
		return
	}
	l := &large{Stage: newStageWith(t, demo.Options{NoGuest: true}), t: t}
	ctx, a, b := t.Context(), l.Node("a"), l.Node("b")
	iso, path := make([]byte, 8<<20), filepath.Join(l.Lab.Dir, "install.iso")
	rand.NewChaCha8([32]byte{}).Read(iso)
	copy(iso[32769:], "CD001")
	l.must(os.WriteFile(path, iso, 0o644))
	sum := fmt.Sprintf("%x", sha256.Sum256(iso))

	body, feed := io.Pipe()
	failed := make(chan error)
	go func() {
		_, err := b.Client().UploadImage(ctx, console.UploadImageRequest{Name: "install.iso", SizeBytes: int64(len(iso))}, body)
		failed <- err
	}()
	_, err := feed.Write(iso[:4<<20]) // more than the socket buffers
	l.must(err)
	l.must(b.KillDaemon(ctx))
	feed.Close()
	if left, err := os.ReadDir(b.Config.LibraryDir()); <-failed == nil || err != nil || len(left) > 0 {
		t.Fatalf("a killed daemon has left %v: %v", left, err)
	}

	out, err := a.Command(ctx, "", "image", "upload", path, "--sha256", sum)
	if err != nil || !strings.Contains(out, "--cdrom library:install.iso") {
		t.Fatalf("%s: %v", out, err)
	}
	l.on("a", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--disk", "size=16M", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24 quiet=1", "--cdrom", "library:install.iso", "--start")
	l.must(b.Start())
	l.protected()
	l.await("both processes to have the image open", func() bool {
		open, _ := filepath.Glob("/proc/[0-9]*/fd/*")
		for i, fd := range open {
			open[i], _ = os.Readlink(fd)
		}
		return slices.Contains(open, filepath.Join(a.Config.LibraryDir(), sum)) && slices.Contains(open, filepath.Join(b.Config.LibraryDir(), sum))
	})
	l.guest("drill", append(drillOptions, "--probe", "tcp:6379")...)
	l.must(l.Switchover(ctx))
	if out, err = a.Command(ctx, "", "image", "delete", "install.iso", "--yes"); err == nil {
		t.Fatalf("an image in use is deleted: %s", out)
	}
	if out, err = a.Command(ctx, "", "image", "list"); err != nil || !strings.Contains(out, "a,b") || !strings.Contains(out, largeGuest) {
		t.Errorf("%s: %v", out, err)
	}
	l.on("a", "cdrom", "--eject")
	_, err = a.Command(ctx, "", "image", "delete", "install.iso", "--yes")
	l.must(err)
	l.await("b to delete its copy", func() bool { left, _ := os.ReadDir(b.Config.LibraryDir()); return len(left) == 0 })
}

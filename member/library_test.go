package member

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// readsMedia is the command line of a fake guest that has a fakeDrive.
const readsMedia = "reads media"

// fakeDrive reports the checksum of its medium, or why it is missing.
type fakeDrive struct{ sum, lacks string }

func (d *fakeDrive) insert(m ipc.Message) {
	if *d = (fakeDrive{lacks: m.Command.Unavailable}); m.File != nil {
		defer m.File.Close()
		b, _ := io.ReadAll(m.File)
		d.sum = checksum(b)
	}
}

func (d *fakeDrive) status(s *ipc.Status) {
	if s.Detail += d.sum; d.lacks != "" && s.Role == ipc.RoleReplica {
		s.Facts = append(s.Facts, ipc.Fact{Kind: ipc.FactMedium, Text: d.lacks})
	}
}

func checksum(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

// randomISO is larger than a JSON request may be, and than a chunk of a copy.
func randomISO(seed byte) []byte {
	b := make([]byte, 1<<20+3*2048)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	copy(b[32769:], "CD001")
	return b
}

func (m *machine) upload(name string, content []byte) {
	m.t.Helper()
	i, err := m.client.UploadImage(m.t.Context(), console.UploadImageRequest{Name: name, SizeBytes: int64(len(content)), Operator: "ada"}, bytes.NewReader(content))
	if err != nil || i.SHA256 != checksum(content) {
		m.t.Fatalf("upload %s: %+v, %v", name, i, err)
	}
}

func (m *machine) seesImage(what, name string, ok func(console.Image) bool) {
	m.t.Helper()
	m.eventually(what, func() bool {
		all, _ := m.client.Images(m.t.Context())
		return slices.ContainsFunc(all, func(i console.Image) bool { return i.Name == name && ok(i) })
	})
}

func heldBy(hosts ...string) func(console.Image) bool {
	return func(i console.Image) bool { return slices.Equal(i.Hosts, hosts) && len(i.Pending) == 0 }
}

func (m *machine) imageFiles() []string {
	files, _ := filepath.Glob(filepath.Join(m.cfg.LibraryDir(), "*"))
	return files
}

func (m *machine) restartWithReserve(mib uint32) {
	m.stop()
	m.cfg.Files.ImageReserveMiB = mib
	m.start()
	m.catchesUp()
}

func reading(content []byte, hosts ...string) func(*console.Guest) bool {
	return func(g *console.Guest) bool {
		return g.State == health.Protected && !slices.ContainsFunc(hosts, func(h string) bool { return !strings.HasSuffix(detail(g, h), checksum(content)) })
	}
}

func libraryGuest(image string) raftstate.Spec {
	s := spec()
	s.Cmdline, s.CDROM = readsMedia, raftstate.CDROM{Drive: true, Medium: "library:" + image}
	return s
}

func TestImageUploads(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx, iso := t.Context(), randomISO(1)
	size := int64(len(iso))
	cancelled, cancel := context.WithCancel(ctx)
	defer cancel()
	hangUp := readerFunc(func([]byte) (int, error) { cancel(); return 0, context.Canceled })
	for _, c := range []struct {
		ctx  context.Context
		at   *machine
		q    console.UploadImageRequest
		body io.Reader
		want string
	}{
		{ctx, w, console.UploadImageRequest{SizeBytes: size, DryRun: true}, nil, "upload to a host (a, b)"},
		{ctx, a, console.UploadImageRequest{SizeBytes: 33 << 30, DryRun: true}, nil, "the limit is"},
		{ctx, a, console.UploadImageRequest{SizeBytes: size, DryRun: true}, bytes.NewReader(make([]byte, size)), "not a CD or DVD image"},
		{ctx, a, console.UploadImageRequest{SizeBytes: size, SHA256: checksum(nil)}, bytes.NewReader(iso), "checksum mismatch"},
		{ctx, a, console.UploadImageRequest{SizeBytes: size + 1}, bytes.NewReader(iso), "interrupted"},
		{ctx, a, console.UploadImageRequest{SizeBytes: size - 1}, bytes.NewReader(iso), "larger than announced"},
		{ctx, a, console.UploadImageRequest{SizeBytes: size}, io.MultiReader(bytes.NewReader(iso[:1<<20]), iotest.ErrReader(io.ErrClosedPipe)), "closed pipe"},
		{cancelled, a, console.UploadImageRequest{SizeBytes: size}, io.MultiReader(bytes.NewReader(iso[:1<<20]), hangUp), "not responded"},
	} {
		c.q.Name = "x.iso"
		if _, err := c.at.client.UploadImage(c.ctx, c.q, c.body); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q: %v", c.want, err)
		}
	}
	if _, err := a.client.UploadImage(ctx, console.UploadImageRequest{Name: "x.iso", SizeBytes: size, DryRun: true}, bytes.NewReader(iso)); err != nil {
		t.Error(err)
	}
	if all, err := a.client.Images(ctx); err != nil || len(all) > 0 || len(a.imageFiles()) > 0 {
		t.Fatalf("left behind: %v, %v, %v", all, a.imageFiles(), err)
	}

	a.upload("x.iso", iso)
	a.upload("same.iso", iso)
	w.seesImage("b has a spare copy", "x.iso", heldBy("a", "b"))
	if _, err := b.client.UploadImage(ctx, console.UploadImageRequest{Name: "x.iso", SizeBytes: size, DryRun: true}, nil); !isCode(err, console.CodeRefused) {
		t.Errorf("a name that is taken: %v", err)
	}
	if events, err := a.client.Events(ctx, 0, ""); err != nil || !slices.ContainsFunc(events, func(e console.Event) bool {
		return e.Actor == "ada" && e.Detail["what"] == "upload-image" && e.Detail["sha256"] == checksum(iso)
	}) {
		t.Errorf("the upload is not logged: %v", err)
	}

	// b misses that a name gets other content, while the old content stays under another name.
	b.stop()
	if _, err := w.client.DeleteImage(ctx, "x.iso", console.DeleteImageRequest{Confirm: "x.iso"}); err != nil {
		t.Fatal(err)
	}
	a.eventually("x.iso is gone", func() bool { all, _ := a.client.Images(ctx); return len(all) == 1 })
	other := randomISO(2)
	a.upload("x.iso", other)
	b.start()
	b.seesImage("b has the new content", "x.iso", func(i console.Image) bool { return heldBy("a", "b")(i) && i.SHA256 == checksum(other) })
	w.make("g", libraryGuest("x.iso"), reading(other, "a", "b"))
	if len(a.imageFiles()) != 2 {
		t.Errorf("a has %v", a.imageFiles())
	}
	if _, err := w.client.DeleteImage(ctx, "x.iso", console.DeleteImageRequest{Confirm: "x.iso"}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "drive of g") {
		t.Errorf("an image in use: %v", err)
	}
	if _, err := w.client.DeleteImage(ctx, "same.iso", console.DeleteImageRequest{Confirm: "same.iso"}); err != nil {
		t.Fatal(err)
	}
	a.eventually("the hosts delete their files", func() bool { return len(a.imageFiles()) == 1 && len(b.imageFiles()) == 1 })
	if _, err := w.client.SetCDROM(ctx, "g", console.SetCDROMRequest{Medium: "library:same.iso"}); err == nil || !strings.Contains(err.Error(), "has no image") {
		t.Errorf("a deleted image: %v", err)
	}

	// A guest's disk can grow by more than is free. Only the reserve blocks an upload.
	big := spec()
	big.Disks[0].SizeBytes = 8 << 40
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "big", Spec: big}); err != nil {
		t.Fatal(err)
	}
	a.seesStorage("it is overcommitted", "a", raftstate.DefaultStorage, console.Storage.Overcommitted)
	a.upload("thin.iso", iso)
	a.restartWithReserve(math.MaxUint32)
	if _, err := a.client.UploadImage(ctx, console.UploadImageRequest{Name: "y.iso", SizeBytes: size, DryRun: true}, nil); err == nil || !strings.Contains(err.Error(), "reserved for guests") {
		t.Errorf("the space of a guest: %v", err)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestImagesFollowGuests(t *testing.T) {
	t.Parallel()
	a, b, w, c := quartet(t)
	ctx, first, second := t.Context(), randomISO(1), randomISO(2)
	c.restartWithReserve(math.MaxUint32)
	a.upload("first.iso", first)
	w.seesImage("the witness knows it", "first.iso", func(console.Image) bool { return true })
	w.make("g", libraryGuest("first.iso"), reading(first, "a", "b"))

	b.upload("second.iso", second)
	if _, err := b.client.SetCDROM(ctx, "g", console.SetCDROMRequest{Medium: "library:second.iso"}); err != nil {
		t.Fatal(err)
	}
	w.sees("both hosts have the inserted image", reading(second, "a", "b"))
	w.seesImage("both are listed", "second.iso", heldBy("a", "b"))

	w.eventually("a host without disk space is refused", func() bool {
		err := w.setHosts("a", "c")
		return isCode(err, console.CodeRefused) && strings.Contains(err.Error(), "second.iso can't be copied there: not enough disk space")
	})
	// The copy that c tries first is damaged.
	if err := os.WriteFile(filepath.Join(a.cfg.LibraryDir(), checksum(second)), first, 0o600); err != nil {
		t.Fatal(err)
	}
	c.restartWithReserve(0)
	w.givesHosts("a", "c")
	w.sees("the new replica has the image", reading(second, "c"))
	a.eventually("a has repaired its copy", func() bool {
		content, _ := os.ReadFile(filepath.Join(a.cfg.LibraryDir(), checksum(second)))
		return bytes.Equal(content, second)
	})

	// The replica's host loses its file, and can't fetch it.
	c.stop()
	killAll(c)
	if err := os.RemoveAll(c.cfg.LibraryDir()); err != nil {
		t.Fatal(err)
	}
	c.restartWithReserve(math.MaxUint32)
	w.sees("the guest is not protected", func(g *console.Guest) bool {
		return g.State == health.Unprotected && slices.ContainsFunc(g.Reasons, func(r health.Reason) bool {
			return r.Code == health.NoMedium && strings.Contains(r.Text, "could not be copied to c") && strings.Contains(r.Remedy, "pollux image list")
		})
	})
	w.seesImage("the list shows why", "second.iso", func(i console.Image) bool {
		return !slices.Contains(i.Hosts, "c") && len(i.Pending) == 1 && strings.Contains(i.Pending[0].Error, "not enough disk space")
	})
	c.restartWithReserve(0)
	w.sees("it is protected again", reading(second, "c"))
}

// A new guest would boot into nothing without its installer, so it waits.
func TestANewGuestWaitsForItsImage(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx, iso := t.Context(), randomISO(1)
	b.upload("x.iso", iso)
	a.seesImage("both hosts have it", "x.iso", heldBy("a", "b"))
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: libraryGuest("x.iso")}); err != nil {
		t.Fatal(err)
	}
	a.restartWithReserve(math.MaxUint32)
	if err := os.RemoveAll(a.cfg.LibraryDir()); err != nil {
		t.Fatal(err)
	}
	a.seesImage("a lacks it", "x.iso", func(i console.Image) bool { return len(i.Pending) == 1 && i.Pending[0].Error != "" })
	if _, err := a.client.Start(ctx, "g", console.StartRequest{Wait: console.Wait{WaitSeconds: -1}}); err != nil {
		t.Fatal(err)
	}
	g := w.sees("it waits", func(g *console.Guest) bool {
		return strings.Contains(fmt.Sprint(g.Reasons), "waiting for its ISO image")
	})
	if g.Term != 0 {
		t.Errorf("it has booted: %+v", g)
	}
	a.restartWithReserve(0)
	w.sees("it boots with the image", reading(iso, "a", "b"))
}

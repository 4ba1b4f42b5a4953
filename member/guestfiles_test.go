package member

import (
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

// fakeFileReader stands in for exports.FilesCommand. Every file contains its process ID.
func fakeFileReader() {
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	in.Decode(new(exports.Source))
	for q := (exports.FileRequest{}); in.Decode(&q) == nil; {
		for q.Path == "/d/endless" && out.Encode(exports.Chunk{Data: make([]byte, 64<<10)}) == nil {
		}
		out.Encode(exports.Chunk{Data: fmt.Appendf(nil, `{"next":"%d"}`, os.Getpid())})
		if q.Path == "/d/crash" {
			return
		}
		out.Encode(exports.Chunk{End: true, Error: map[string]string{"/d/damaged": "a block is rotten"}[q.Path]})
	}
}

func TestFilesOfARestorePointAtAnotherMember(t *testing.T) {
	p, ctx, binDir := newPlanned(t), t.Context(), t.TempDir()
	p.run()
	p.made("0001", 1)
	id := p.w.points(restorepoint.Good)[0].ID
	p.b.points(restorepoint.Good)
	list := console.ListFilesRequest{Point: id, Path: "/d/Müller"}
	t.Setenv("PATH", binDir)
	requireError(t, "without libguestfs", second(p.w.client.ListFiles(ctx, "g", list)), console.CodeRefused, "apt-get install guestfish")
	requireError(t, "an export elsewhere", second(p.w.client.ExportPoint(ctx, "g", console.ExportPointRequest{Point: id})), console.CodeRefused, "run this command there")
	p.ok(nil, os.WriteFile(binDir+"/guestfish", nil, 0o755))
	listing, err := p.w.client.ListFiles(ctx, "g", list)
	p.ok(nil, err)
	read := func(path string) ([]byte, error) {
		body, err := p.w.client.ReadFiles(ctx, "g", console.ReadFilesRequest{Point: id, Path: path})
		if err != nil {
			return nil, err
		}
		defer body.Close()
		return io.ReadAll(io.LimitReader(body, 1<<20))
	}
	if got, err := read("/d/Meier"); err != nil || !strings.Contains(string(got), `"`+listing.Next+`"`) {
		t.Errorf("process %s was not reused: %s, %v", listing.Next, got, err)
	}
	for _, m := range []*machine{p.w, p.b} {
		if log, _ := os.ReadFile(m.cfg.EventLog()); !strings.Contains(string(log), "/d/Müller") || !strings.Contains(string(log), "/d/Meier") {
			t.Errorf("%s has not logged every access", m.cfg.Name)
		}
	}
	p.ok(read("/d/endless"))
	p.w.eventually("an abandoned download ends its process", func() bool { return second(os.Stat("/proc/"+listing.Next)) != nil })
	for _, path := range []string{"/d/damaged", "/d/crash"} {
		if _, err := read(path); err == nil {
			t.Errorf("%s looks complete", path)
		}
	}
	p.w.eventually("the reason is logged", func() bool {
		log, _ := os.ReadFile(p.w.cfg.EventLog())
		return strings.Contains(string(log), "a block is rotten")
	})
	p.ok(read("/d/Meier"))
}

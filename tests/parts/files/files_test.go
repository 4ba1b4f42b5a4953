// Package files has Debian's libguestfs read files out of an encrypted backup chain.
package files

import (
	"archive/zip"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tools/filerestore"
)

const report = "Befund Müller 診断 🩻.pdf"

var (
	volumes  = []string{"/clinic--vg-root/", "/disk1p1/"}
	oddNames = []string{"M\xfcller", "two\nlines", `"quoted" | $(x) \`, `a\x2db`, "-", "!x", " ", "win:c"}
)

// Both file systems are left as a running or hibernated guest leaves them.
const (
	attach = `loop=$(losetup --find --show --offset 1M windows); trap 'losetup -d $loop' EXIT; `
	format = `
truncate -s $((BULK * 5 / 4 + 128))M linux windows
echo 2048,,8e | sfdisk -q linux; echo 2048,,7 | sfdisk -q windows
guestfish --format=raw -a linux run : pvcreate /dev/sda1 : vgcreate clinic-vg /dev/sda1 : lvcreate-free root clinic-vg 100
yes | head -c ${BULK}M >tree/bulk
mkdir tree/many tree/odd/empty; (cd tree/many; touch $(seq 501))
ln tree/odd/- tree/odd/hard; ln -s /etc/hostname tree/odd/link
mke2fs -qF -t ext4 -b 4096 -d tree -E offset=2097152,nodiscard linux $((BULK * 5 / 4 + 100))M
` + attach + `mkntfs -qQF -L Daten $loop; ntfscp $loop tree/bulk bulk; ntfscp $loop tree/odd/- "$NAME"; rm tree/bulk`
	change = attach + `
ntfscp $loop report "$NAME"; printf hibr >hibernated; truncate -s 8K hibernated; ntfscp $loop hibernated hiberfil.sys
printf 'write report "%s"\nfeature needs_recovery\n' "$NAME" | debugfs -w -f - 'linux?offset=2097152'`
)

type point struct {
	*testing.T
	reader  *filerestore.Reader
	chain   backupstoretest.Chain
	dir     string
	content []byte // of report, which only the incremental backup has
}

// newPoint backs up ext4 on LVM and NTFS, each with so much other data.
func newPoint(t *testing.T, bulkMiB int) point {
	parts.Need(t, "guestfish", "sfdisk", "mkntfs", "mke2fs")
	chain := backupstoretest.New(t)
	p := point{t, &filerestore.Reader{Source: exports.Source{KeysDir: chain.KeysDir}}, chain, t.TempDir(), make([]byte, 3<<20+17)}
	t.Cleanup(p.reader.Close)
	rand.Read(p.content)
	backupstoretest.Check(os.WriteFile(p.dir+"/report", p.content, 0o644))
	backupstoretest.Check(os.MkdirAll(p.dir+"/tree/odd", 0o755))
	for _, name := range oddNames {
		backupstoretest.Check(os.WriteFile(p.dir+"/tree/odd/"+name, []byte(name), 0o644))
	}
	for _, script := range []string{format, change} {
		p.shell(fmt.Sprintf("BULK=%d; %s", bulkMiB, script))
		p.reader.Source.Point = chain.Add(t, p.dir+"/linux", p.dir+"/windows")
	}
	if last := p.reader.Source.Point; !last.Encrypted || last.Parent == "" {
		t.Fatalf("%+v is no encrypted increment", last)
	}
	return p
}

func (p point) shell(script string) {
	p.Helper()
	cmd := exec.CommandContext(p.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), "LC_ALL=C.UTF-8", "NAME="+report)
	if out, err := cmd.CombinedOutput(); err != nil {
		p.Fatalf("%v: %s", err, out)
	}
}

func (p point) try(q exports.FileRequest) ([]byte, error) {
	var out bytes.Buffer
	err := p.reader.Answer(p.Context(), q, &out)
	return out.Bytes(), err
}

func (p point) get(format exports.Format, path string) []byte {
	return backupstoretest.Must(p.try(exports.FileRequest{Format: format, Path: path}))
}

func (p point) list(path, after string) (l hostinfo.FileListing) {
	backupstoretest.Check(json.Unmarshal(backupstoretest.Must(p.try(exports.FileRequest{Format: exports.List, Path: path, After: after})), &l))
	return l
}

func (p point) findsReports() {
	if l := p.list("/", "").Files; len(l) != 2 || l[0].Detail != "ext4" || l[1].Detail != "ntfs Daten" {
		p.Errorf("the file systems are %+v", l)
	}
	for _, volume := range volumes {
		if f := p.list(volume, "").Files[0]; f.Name != report || f.SizeBytes != int64(len(p.content)) {
			p.Errorf("%s lists %+v", volume, f)
		}
		c := backupstoretest.Must(filerestore.Extract(bytes.NewReader(p.get(exports.Tar, volume+report)), p.TempDir()+"/copy"))
		if !bytes.Equal(backupstoretest.Must(os.ReadFile(c.Path)), p.content) {
			p.Errorf("the file from %s differs", volume)
		}
	}
}

func TestFilesComeBack(t *testing.T) {
	p, linux := newPoint(t, 32), volumes[0]
	p.findsReports()
	for _, path := range []string{linux + "Meier", linux + "odd", linux + "odd/link", linux + `\x00`, "/disk7/x"} {
		if got, err := p.try(exports.FileRequest{Format: exports.Raw, Path: path}); err == nil || len(got) > 0 || strings.Contains(err.Error(), "Meier") {
			t.Errorf("%s: %q, %v", path, got, err)
		}
	}
	contents := map[string]bool{}
	for _, f := range p.list(linux+"odd", "").Files {
		if f.Type == hostinfo.TypeFile {
			contents[string(p.get(exports.Raw, linux+"odd/"+f.Name))] = true
		}
	}
	for _, name := range oddNames {
		if !contents[name] {
			t.Errorf("%q was not found under its listed name", name)
		}
	}
	first := p.list(linux+"many", "")
	if rest := p.list(linux+"many", first.Next); len(first.Files) != 500 || len(rest.Files) != 1 || rest.Files[0].Name != "99" || rest.Next != "" {
		t.Errorf("%d files, then %+v", len(first.Files), rest)
	}

	backupstoretest.Must(filerestore.Extract(bytes.NewReader(p.get(exports.Tar, linux+"odd")), p.dir+"/copy"))
	p.shell("diff -r --no-dereference tree/odd copy")
	archive := p.get(exports.Zip, linux+"odd")
	z := backupstoretest.Must(zip.NewReader(bytes.NewReader(archive), int64(len(archive))))
	for name, want := range map[string]string{"odd/-": "-", "odd/hard": "-", "odd/M%fcller": oddNames[0], "pollux-skipped.txt": "odd/link\t/etc/hostname\r\n"} {
		if got, err := fs.ReadFile(z, name); string(got) != want {
			t.Errorf("%s in the zip archive: %q, %v", name, got, err)
		}
	}

	inBulk := bytes.Index(backupstoretest.Must(os.ReadFile(p.dir+"/linux")), bytes.Repeat([]byte("y\n"), 1<<20)) + 1<<20
	p.chain.DamageAt(t, int64(inBulk))
	got, err := p.try(exports.FileRequest{Format: exports.Raw, Path: linux + "bulk"})
	if !errors.Is(err, backupstore.ErrDamaged) || !bytes.HasPrefix(bytes.Repeat([]byte("y\n"), 16<<20), got) {
		t.Errorf("a file with a damaged block: %d bytes, %v", len(got), err)
	}
	p.findsReports()
}

func TestOneFileOfTenGiB(t *testing.T) {
	p := newPoint(t, 5<<10)
	p.list("/", "") // may build the appliance
	p.reader.Close()
	self := backupstoretest.Must(procfs.Self())
	before := backupstoretest.Must(self.IO()).RChar
	p.findsReports()
	read := (backupstoretest.Must(self.IO()).RChar - before) >> 20 // from images and pipes
	if t.Logf("read %d MiB", read); read >= 200 {
		t.Error("that is too much")
	}
}

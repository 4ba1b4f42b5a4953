package restorepoints

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// storage is "tmp" for the temporary directory or a file system such as "xfs", optionally followed by "+split" and "+encrypted"; or mixed.
type storage string

// mixed covers everything in one run: XFS, full copies on host a, and encryption after the opening steps.
const mixed storage = "mixed"

func (s storage) fileSystem() string {
	if s == mixed {
		return "xfs"
	}
	kind, _, _ := strings.Cut(string(s), "+")
	return kind
}

func (s storage) encrypted() bool { return strings.HasSuffix(string(s), "+encrypted") }

func (s storage) reflinks(host string) bool {
	return (s.fileSystem() == "xfs" || s.fileSystem() == "btrfs") && (s != mixed || host != "a")
}

// mount returns the directory for a cluster. What a failed run leaves there is copied to the logs.
func (s storage) mount(t *testing.T) string {
	if s.fileSystem() == "tmp" {
		return ""
	}
	dir := loopdev.Mount(t, s.fileSystem(), 16<<30)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the cluster's files are in", *logs, exec.Command("cp", "-a", dir, *logs).Run())
		}
	})
	return dir
}

func (r *run) prepareStorage() {
	if r.storage == mixed {
		r.must(os.Symlink(r.t.TempDir(), filepath.Join(r.Node("a").Config.StateDir, "snapshots")))
	}
	if r.storage.split() {
		r.configureBulk()
	}
	if r.storage.encrypted() {
		r.enableEncryption()
	}
}

func (r *run) enableEncryption() {
	var err error
	r.key, err = age.GenerateX25519Identity()
	r.must(err)
	r.eventually(func(ctx context.Context) error {
		return errorOf(r.api("a").EnableEncryption(ctx, console.EncryptionKeyRequest{Key: r.key.String(), Saved: true}))
	})
	r.encryptedSince = time.Now()
}

// readPoint allows full copies after a disk move, which a host may have missed.
func (r *run) readPoint(p console.RestorePoint) (content, error) {
	if p.Name != "" && r.storage.fileSystem() != "tmp" && p.Reflink != r.storage.reflinks(p.Hosts[0]) && (p.Reflink || r.counts[moveDisk.name].tried == 0) {
		r.t.Fatalf("%s on %s: reflink is %t", p.Label(), r.storage, p.Reflink)
	}
	dir, format, suffix := p.Directory, "qcow2", fmt.Sprintf(".%d.qcow2", p.Number)
	if p.Reflink {
		format, suffix = "raw", ".raw"
	} else if p.Packed {
		format, suffix = packed, fmt.Sprintf(".%d.index", p.Number)
		if r.key != nil && p.Time.After(r.encryptedSince) || p.Encrypted {
			suffix += ".age"
		}
	} else if p.Site != "" || p.Name == "" && r.key != nil && p.Time.After(r.encryptedSince) {
		dir = filepath.Join(r.Lab.Dir, "decrypted")
		r.must(os.Mkdir(dir, 0o700))
		defer os.RemoveAll(dir)
		images, _ := filepath.Glob(filepath.Join(p.Directory, "*.qcow2.age"))
		for _, image := range images {
			if err := r.decrypt(image, dir); err != nil {
				return content{}, err
			}
		}
	}
	return r.readDisks(format, len(p.Hardware.DiskBytes), func(disk int) string {
		return filepath.Join(dir, p.Guest+"-"+diskNames(p)[disk]+suffix)
	})
}

// packed is the format that qemu-img can't read.
const packed = "packed"

// convert writes an image to a raw file, without the cluster.
func (r *run) convert(format, image, raw string) ([]byte, error) {
	if format != packed {
		return exec.Command("qemu-img", "convert", "-f", format, "-O", "raw", image, raw).CombinedOutput()
	}
	var keys encryption.Keys
	if r.key != nil {
		keys, _ = encryption.Parse(r.key.String())
	}
	disk, err := backupstore.Open(image, keys)
	if err != nil {
		return nil, err
	}
	defer disk.Close()
	data := make([]byte, disk.Size())
	_, err = disk.ReadAt(data, 0)
	return nil, cmp.Or(err, os.WriteFile(raw, data, 0o600))
}

func (r *run) decrypt(image, dir string) error {
	in, err := os.Open(image)
	if err != nil {
		return err
	}
	defer in.Close()
	key := r.key
	if strings.HasPrefix(image, r.directory("site")) {
		key = r.site.key
	}
	plain, err := age.Decrypt(in, key)
	r.must(err)
	data, err := io.ReadAll(plain)
	r.must(err)
	copy(data, data[len(data)-64<<10:]) // the header is written last
	return os.WriteFile(filepath.Join(dir, strings.TrimSuffix(filepath.Base(image), ".age")), data, 0o600)
}

package snapshotstore

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const (
	manifestFile = "reflink.json"
	// maxJSONBytes limits the JSON files of a snapshot, and maxDamageLength the description of damage, in bytes.
	maxJSONBytes, maxDamageLength = 1 << 20, 300
)

// manifest describes the raw files of a reflink snapshot.
type manifest struct {
	Guest       string                  `json:"guest"`
	Description backupstore.Description `json:"description"`
	// Modified has each file's modification time, by disk name.
	Modified map[string]time.Time `json:"modified"`
}

func (m manifest) file(disk string) string { return m.Guest + "-" + disk + ".raw" }

// sizes returns the sizes of the writable disks by name.
func (m manifest) sizes() map[string]uint64 {
	sizes := map[string]uint64{}
	for i, d := range m.Description.Spec.AllDisks() {
		if !d.ReadOnly {
			sizes[disks.Name(m.Description.Spec, i)] = d.SizeBytes
		}
	}
	return sizes
}

// WriteManifest turns a directory with a guest's synced raw files into a reflink snapshot.
func WriteManifest(dir, guest string, d backupstore.Description) error {
	d.Backup = rand.Text()
	m := manifest{guest, d, map[string]time.Time{}}
	for disk, size := range m.sizes() {
		info, err := os.Stat(filepath.Join(dir, m.file(disk)))
		if err != nil {
			return err
		}
		if m.Modified[disk] = info.ModTime(); uint64(info.Size()) != size {
			return fmt.Errorf("%s was resized during the snapshot: run the command again", disk)
		}
	}
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, manifestFile), b, 0o600)
}

// IsReflink reports whether a directory holds a reflink snapshot.
func IsReflink(dir fsproxy.Dir) bool {
	_, err := backupstore.Retry(func() (fs.FileInfo, error) { return dir.Lstat(manifestFile) })
	return err == nil
}

// Reflink is an open reflink snapshot. Its disks stay readable if it is deleted.
type Reflink struct {
	manifest
	Disks map[string]backupstore.Raw // by name

	dir     fsproxy.Dir
	sums    []fsproxy.File // opened by Checked
	last    verification
	touched bool // a modification time differs from the manifest
}

// OpenReflink opens the snapshot in a directory, which must stay open. An empty guest matches any.
func OpenReflink(dir fsproxy.Dir, guest string) (*Reflink, error) {
	r := &Reflink{dir: dir, Disks: map[string]backupstore.Raw{}}
	if err := r.open(guest); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

var errOtherGuest = errors.New("the snapshot belongs to another guest")

func (r *Reflink) open(guest string) error {
	if err := r.readJSON(manifestFile, &r.manifest); backupstore.IsUnreadable(err) {
		return fmt.Errorf("%s: %w", manifestFile, err)
	} else if err != nil {
		return fmt.Errorf("%s: %w: %w", manifestFile, backupstore.ErrDamaged, err)
	}
	if guest != "" && guest != r.Guest {
		return fmt.Errorf("%w, %s", errOtherGuest, textfmt.Shell(r.Guest))
	}
	if len(r.Modified) == 0 || len(r.Modified) != len(r.sizes()) {
		return fmt.Errorf("%s: %w: the list of disks is incomplete", manifestFile, backupstore.ErrDamaged)
	}
	if r.readJSON(verificationFile, &r.last) != nil {
		r.last = verification{}
	}
	for disk, size := range r.sizes() {
		f, info, err := r.openFile(r.file(disk))
		if err != nil {
			return err
		}
		r.Disks[disk], r.touched = backupstore.StoredRaw(f, info.Size()), r.touched || !info.ModTime().Equal(r.Modified[disk])
		if uint64(info.Size()) != size {
			return fmt.Errorf("%s: %w: it has %d bytes instead of %d", r.file(disk), backupstore.ErrDamaged, info.Size(), size)
		}
	}
	return nil
}

// openFile opens a regular file. The directory may be one that a user has named.
func (r *Reflink) openFile(name string) (fsproxy.File, fs.FileInfo, error) {
	f, err := backupstore.Retry(func() (fsproxy.File, error) { return r.dir.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) })
	if err != nil {
		return nil, nil, err
	}
	info, err := backupstore.Retry(f.Stat)
	if err != nil || !info.Mode().IsRegular() {
		f.Close()
		return nil, nil, cmp.Or(err, fmt.Errorf("%s is not a regular file", name))
	}
	if info.Sys().(*syscall.Stat_t).Nlink == 0 { // reflink.Release may not have seen this reader
		f.Close()
		return nil, nil, errors.New("the snapshot was deleted")
	}
	return f, info, nil
}

func (r *Reflink) readJSON(name string, v any) error {
	f, info, err := r.openFile(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return json.NewDecoder(io.NewSectionReader(backupstore.StoredRaw(f, info.Size()), 0, min(info.Size(), maxJSONBytes))).Decode(v)
}

// Close closes the disks.
func (r *Reflink) Close() {
	for _, d := range r.Disks {
		d.File.Close()
	}
	for _, f := range r.sums {
		f.Close()
	}
}

// ID returns the snapshot's restore point ID. path is its directory.
func (r *Reflink) ID(path string) string {
	sum := sha256.Sum256([]byte(path + "\x00" + r.Description.Backup))
	return hex.EncodeToString(sum[:6])
}

// ScanReflink is backupstore.Scan for a reflink snapshot.
func ScanReflink(dir fsproxy.Dir, path, guest string) []restorepoint.Point {
	r := &Reflink{dir: dir, Disks: map[string]backupstore.Raw{}}
	defer r.Close()
	var unreadable string
	if err := r.open(guest); errors.Is(err, errOtherGuest) {
		return nil
	} else if backupstore.IsUnreadable(err) {
		unreadable = err.Error()
	} else if err != nil {
		r.last.Damage = err.Error()
	}
	d := r.Description
	p := restorepoint.Point{
		ID: r.ID(path), Kind: restorepoint.Backup, Guest: guest, UUID: d.UUID, Capture: d.Capture, Directory: path, Number: 1, Reflink: true,
		Hardware: restorepoint.Hardware{MemoryBytes: d.Spec.MemoryBytes, CPUs: d.Spec.CPUs, DiskBytes: r.sizes()},
		Verified: r.last.Time, Damage: r.last.Damage, Unreadable: unreadable,
	}
	if d.Suspect != "" && p.Damage == "" {
		p.MarkSuspect(d.Suspect)
	}
	for _, text := range []*string{&p.UUID, &p.Cluster, &p.GuestState, &p.Damage, &p.Unreadable} {
		*text = textfmt.Short(*text, maxDamageLength)
	}
	return []restorepoint.Point{p}
}

package volume

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// Marker is the file that makes a directory usable although it is not a mount point.
	Marker = ".pollux-storage"
	// IDFile holds the Identity of a storage directory.
	IDFile = ".pollux-storage-id"
	// registryFile is in the state directory, and holds a registration for each configured storage.
	registryFile = ".storage.json"
)

// ErrGone means that a storage was given up, or is neither configured nor mounted. Nothing waits for its volumes.
var ErrGone = errors.New("its storage is gone")

// ErrForgotten means that a storage was given up, and has no usable directory again.
var ErrForgotten = errors.New("it was given up")

// Identity identifies a storage directory. A copy of the directory has the same one, so only a Generation shows whether
// a disk is current.
type Identity struct {
	ID   string `json:"id"`
	Host string `json:"host"`
	Name string `json:"name"`
}

// ReadIdentity returns the Identity of a storage directory, which is zero if no host has used it.
func ReadIdentity(root string) (id Identity, err error) {
	path := filepath.Join(root, IDFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(b) == 0 {
		return id, nil
	}
	if err != nil {
		return id, err
	}
	if json.Unmarshal(b, &id) != nil {
		return Identity{}, fmt.Errorf("%s is damaged: check that the right drive is mounted there, and delete the file", path)
	}
	return id, nil
}

// createIdentity fails if another host creates one at the same time.
func createIdentity(root string, id Identity) error {
	path := filepath.Join(root, IDFile)
	if info, err := os.Lstat(path); err == nil && info.Size() == 0 { // left by a crash
		_ = os.Remove(path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(json.NewEncoder(f).Encode(id), f.Sync(), f.Close(), durable.SyncDir(root))
}

func isMountPoint(root string) (bool, error) {
	var dir, parent syscall.Stat_t
	err := cmp.Or(syscall.Stat(root+"/.", &dir), syscall.Stat(root+"/..", &parent)) // "/." triggers an automount
	return dir.Dev != parent.Dev, err
}

// CheckMounted fails for a storage directory that may be the empty mount point of a missing file system.
func CheckMounted(root string) error {
	mounted, err := isMountPoint(root)
	if err != nil {
		// Not wrapped, because callers treat fs.ErrNotExist as a deleted volume.
		return errors.New(root + " is not available (" + err.Error() + "): mount its file system")
	}
	marker := filepath.Join(root, Marker)
	if _, err := os.Lstat(marker); err != nil && !mounted {
		return fmt.Errorf("%s is not mounted: mount it or, if it is meant to be an ordinary directory, run `touch %s`", root, textfmt.Shell(marker))
	}
	return nil
}

// registration is where a storage was last seen, and with which ID. The ID is empty until then.
type registration struct {
	Path      string `json:"path"`
	ID        string `json:"id,omitempty"`
	Forgotten bool   `json:"forgotten,omitempty"`
}

func readRegistry(stateDir string) (byName map[string]registration, err error) {
	path := filepath.Join(stateDir, registryFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil && json.Unmarshal(b, &byName) != nil {
		return nil, fmt.Errorf("%s is damaged: check that each storage has the right drive, delete the file, and restart the daemon", path)
	}
	return byName, err
}

// Available returns an error if the volume that a link owns can't be used now. The error wraps ErrGone if its storage
// is not expected back.
func Available(link string) error {
	v, owns := Of(link)
	if !owns {
		return nil
	}
	var all map[string]registration
	var err error
	// The state directory is above the link's own directory, in which a guest's process may create files.
	for dir := filepath.Dir(link); all == nil && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if all, err = readRegistry(dir); err != nil {
			return err
		}
	}
	for name, r := range all {
		if r.Path == v.Root {
			return r.check(name, v)
		}
	}
	if all == nil {
		return registration{}.check("", v)
	}
	if _, err := os.Stat(v.Path()); CheckMounted(v.Root) != nil || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: no storage is configured at %s any more", ErrGone, v.Root)
	}
	return nil
}

// Awaited is Available, but returns nil for a storage that is gone.
func Awaited(link string) error {
	if err := Available(link); !errors.Is(err, ErrGone) {
		return err
	}
	return nil
}

// check does not suggest the Marker, with which the volume would count as lost.
func (r registration) check(name string, v Volume) error {
	if r.Forgotten {
		return fmt.Errorf("%w: storage %s was given up", ErrGone, name)
	}
	if CheckMounted(v.Root) != nil {
		return fmt.Errorf("%s is not mounted: mount the file system that has %s; if it is gone for good, give it up with `pollux storage forget`", v.Root, v.Name)
	}
	id, err := ReadIdentity(v.Root)
	if err == nil && r.ID != "" && id.ID != r.ID {
		return fmt.Errorf("%s is not the directory that storage %s had: mount the file system that has %s", v.Root, name, v.Name)
	}
	return err
}

// Registry binds a host's storage names to directories, by their IDs.
type Registry struct {
	StateDir, Host string
	// Paths are the configured directories, by storage name.
	Paths map[string]string
}

// updating serializes changes of the registry file. It is never held during access to a storage.
var updating sync.Mutex

func (r Registry) update(change func(map[string]registration)) error {
	updating.Lock()
	defer updating.Unlock()
	before, err := readRegistry(r.StateDir)
	if err != nil {
		return err
	}
	after := map[string]registration{}
	maps.Copy(after, before)
	if change(after); maps.Equal(before, after) {
		return nil
	}
	b, err := json.MarshalIndent(after, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(r.StateDir, registryFile), b, 0o600)
}

// Configure adds new storage names to the registry, and drops those that are no longer configured. It accesses no storage.
func (r Registry) Configure() error {
	return r.update(func(all map[string]registration) {
		maps.DeleteFunc(all, func(name string, _ registration) bool { return r.Paths[name] == "" })
		for name, path := range r.Paths {
			if _, known := all[name]; !known {
				all[name] = registration{Path: path}
			}
		}
	})
}

// Check returns the Identity of a storage's directory, and an error if the storage must not use that directory.
// It accepts an unused drive and an earlier drive of the same storage: no disk on them passes for a current one.
func (r Registry) Check(name string) (Identity, error) {
	all, err := readRegistry(r.StateDir)
	if err != nil {
		return Identity{}, err
	}
	id, err := r.checkDirectory(name, all[name])
	if err != nil && all[name].Forgotten {
		err = fmt.Errorf("%w: mount a new drive at %s, or move its disks with `pollux guest move-disk`", ErrForgotten, r.Paths[name])
	}
	return id, err
}

func (r Registry) checkDirectory(name string, known registration) (Identity, error) {
	root := r.Paths[name]
	if err := CheckMounted(root); err != nil {
		return Identity{}, err
	}
	id, err := ReadIdentity(root)
	mounted, _ := isMountPoint(root)
	switch {
	case err != nil:
		return id, err
	case id.ID == "" && known.ID != "" && known.Path == root && !mounted:
		return id, fmt.Errorf("%s has lost its file %s, so its file system is probably not mounted: mount it, or run `pollux storage forget %s %s`",
			root, IDFile, textfmt.Shell(r.Host), textfmt.Shell(name))
	case id.ID != "" && id.Host != r.Host:
		return id, fmt.Errorf("%s belongs to host %s, and hosts must not share a directory: use a separate one. If that host no longer uses it, run `rm %s`",
			root, textfmt.Text(id.Host), textfmt.Shell(filepath.Join(root, IDFile)))
	case id.ID != "" && id.Name != name && r.Paths[id.Name] != "":
		return id, fmt.Errorf("%s is the directory of storage %s: mount each drive at its own path. To reuse this drive here, run `rm %s`",
			root, textfmt.Text(id.Name), textfmt.Shell(filepath.Join(root, IDFile)))
	}
	return id, nil
}

// Register is Check that also gives a new directory its Identity, and records it. If the storage's path has changed, it
// calls relocate before the volumes at the old path count as gone.
func (r Registry) Register(name string, relocate func()) (Identity, error) {
	id, err := r.Check(name)
	if err != nil {
		return id, err
	}
	root := r.Paths[name]
	switch {
	case id.ID == "":
		id = Identity{ID: rand.Text(), Host: r.Host, Name: name}
		if err = createIdentity(root, id); durable.IsNoSpace(err) { // it stays usable, and gets its ID later
			id, err = Identity{}, nil
		}
	case id.Name != name: // it was renamed in the configuration
		id.Name = name
		b, _ := json.Marshal(id) // it has only strings
		err = durable.WriteFile(filepath.Join(root, IDFile), b, 0o600)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("write the ID of %s: %w", root, err)
	}
	if all, _ := readRegistry(r.StateDir); all[name].Path != root {
		relocate()
	}
	return id, r.update(func(all map[string]registration) { all[name] = registration{Path: root, ID: id.ID} })
}

// Forget makes a storage's volumes count as gone, until Register finds a usable directory for it. It deletes nothing.
func (r Registry) Forget(name string) error {
	return r.update(func(all map[string]registration) {
		all[name] = registration{Path: cmp.Or(all[name].Path, r.Paths[name]), Forgotten: true}
	})
}

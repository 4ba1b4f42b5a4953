package backupstore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/settings"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// maxDescriptionBytes limits a Description, which is stored in the first cluster of each image.
const maxDescriptionBytes = 48 << 10

// Description is a guest's configuration at the time of a backup. It suffices to recreate the guest in another cluster.
type Description struct {
	Spec        raftstate.Spec `json:"spec"`
	UUID        string         `json:"uuid"` // as seen by the guest
	FormerNames []string       `json:"former_names,omitempty"`
	// Settings are those outside the spec, and Stopped is raftstate.Assignment.StoppedByOperator. 0.5.0 stored neither.
	Settings settings.Settings `json:"settings,omitzero"`
	Stopped  bool              `json:"stopped,omitempty"`
	// Backup is random, and the same in all images of one backup.
	Backup string `json:"backup"`
	// Suspect describes the data that was already damaged on the host.
	Suspect string `json:"suspect,omitempty"`
	restorepoint.Capture
}

// Describe sets the description that the images store. It must be called before the first disk is finished.
func (s *Set) Describe(d Description) error {
	d.Backup = rand.Text()
	b, err := json.Marshal(d)
	if err != nil {
		return fmt.Errorf("encode the description of the guest: %w", err)
	}
	if len(b) > maxDescriptionBytes {
		return fmt.Errorf("the description of the guest has %d bytes, and a backup holds %d: shorten its command line", len(b), maxDescriptionBytes)
	}
	if s.descriptionJSON = string(b); !d.Time.IsZero() {
		s.asOf = d.Time
	}
	return nil
}

// ErrOtherGuest means that a directory holds backups of a different guest with the same name.
var ErrOtherGuest = errors.New("the directory holds backups of another guest with this name")

// CheckOwner refuses to continue the series of another guest.
func (s *Set) CheckOwner(o restorepoint.Owner) error {
	for _, d := range s.disks {
		if d == nil || len(d.earlier) == 0 {
			continue
		}
		i, err := openImage(s.dir, d.previous(), s.keys)
		if err != nil {
			continue // nothing will build on it
		}
		i.file.Close()
		if last := i.description(); !o.Owns(last.UUID, last.Capture) {
			return fmt.Errorf("%w (UUID %s, this one has %s): use a separate directory", ErrOtherGuest, textfmt.Text(last.UUID), o.UUID)
		}
	}
	return nil
}

// Backup is an open backup of a guest with all of its disks.
type Backup struct {
	Number      int
	Time        time.Time
	Description *Description      // nil if the backup predates descriptions
	Disks       map[string]*Chain // by their names: disk0, disk1, vars
}

// OpenBackup opens a guest's backup with the given number, or the newest if number is 0. It fails unless all of the
// backup's disks are present.
func OpenBackup(dir fsproxy.Dir, guest string, number int, keys encryption.Keys) (_ *Backup, err error) {
	files, err := list(dir)
	if err != nil {
		return nil, fmt.Errorf("look for backups: %w", cause(err))
	}
	all := map[int]map[string]string{}
	for _, f := range files {
		if disk, ok := strings.CutPrefix(f.series, guest+"-"); ok && diskName.MatchString(disk) {
			if all[f.number] == nil {
				all[f.number] = map[string]string{}
			}
			all[f.number][disk] = f.name
		}
	}
	numbers := slices.Sorted(maps.Keys(all))
	switch {
	case len(numbers) == 0:
		return nil, fmt.Errorf("%w of %s", errNone, guest)
	case number == 0:
		number = slices.Max(numbers)
	case all[number] == nil:
		return nil, fmt.Errorf("there is no backup %d of %s: the first one is %d, and the last one %d", number, guest, numbers[0], slices.Max(numbers))
	}
	w := &Backup{Number: number, Disks: map[string]*Chain{}}
	if err := w.open(dir, all[number], keys); err != nil {
		if w.Close(); encryption.Missing(err) != "" || IsUnreadable(err) {
			return nil, err
		}
		return nil, fmt.Errorf("backup %d is unusable; `pollux disk check` lists the usable ones: %w", number, err)
	}
	return w, nil
}

// Newest finds a guest's most recent backup in dir or in its series folders, whatever their owner. It returns the image
// paths relative to dir, by disk name. Unreadable backups are skipped.
func Newest(dir fsproxy.Dir, guest string, keys encryption.Keys) (images map[string]string) {
	var newest time.Time
	folders, _ := fs.Glob(dir.FS(), guest+".*") // guest names have no glob characters
	for _, name := range append(folders, ".") {
		folder, err := dir.OpenRoot(name)
		if err != nil {
			continue
		}
		w, err := OpenBackup(folder, guest, 0, keys)
		if folder.Close(); err != nil {
			continue
		}
		if w.Close(); !w.Time.Before(newest) {
			newest, images = w.Time, map[string]string{}
			for disk, c := range w.Disks {
				images[disk] = path.Join(name, c.images[0].name)
			}
		}
	}
	return images
}

// open opens the images of a backup, by the names of their disks.
func (w *Backup) open(dir fsproxy.Dir, images map[string]string, keys encryption.Keys) error {
	var first *image
	for _, disk := range slices.Sorted(maps.Keys(images)) {
		c, err := openChain(dir, images[disk], keys)
		if err != nil {
			return err
		}
		w.Disks[disk] = c
		i := c.images[0]
		if first == nil {
			first = i
		}
		switch {
		case i.disks != len(images):
			return fmt.Errorf("it has %d disks, but %d were found", i.disks, len(images))
		case i.descriptionJSON != first.descriptionJSON:
			return fmt.Errorf("%s and %s are from different backups", first.name, i.name)
		}
	}
	if w.Time = first.description().Time; first.descriptionJSON == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(first.descriptionJSON), &w.Description); err != nil {
		return fmt.Errorf("%s: read the description of the guest: %w", first.name, err)
	}
	return nil
}

// Close closes all files.
func (w *Backup) Close() (err error) {
	for _, c := range w.Disks {
		err = errors.Join(err, c.Close())
	}
	return err
}

// Complete reports whether all images of the set have their final names.
func (s *Set) Complete() bool { return s.finalized }

package backupstore

import (
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// IsImageName reports whether a file is named like a backup image.
func IsImageName(name string) bool { return imageNamePattern.MatchString(name) }

// OpenBackupOf opens the backup of a guest that an image belongs to.
func OpenBackupOf(path, guest string, keys encryption.Keys) (*Backup, error) {
	m := imageNamePattern.FindStringSubmatch(filepath.Base(path))
	if m == nil || !(Folders{Owner: Owner{Guest: guest}}).owns(m[1]) {
		return nil, fmt.Errorf("it is not a backup image of %s", guest)
	}
	number, err := strconv.Atoi(m[2])
	if err != nil {
		return nil, err
	}
	dir, err := fsproxy.OpenLocal(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return OpenBackup(dir, guest, number, keys)
}

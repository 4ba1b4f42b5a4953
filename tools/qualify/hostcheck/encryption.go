package hostcheck

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// encryption follows a block device in sysfs through partitions, LVM and RAID, until each path ends at dm-crypt or at a
// disk.
func (s system) encryption(path string) (e hostrules.Encryption) {
	dir, err := filepath.EvalSymlinks(s.path(path))
	if err != nil {
		return e
	}
	tops := []string{dir}
	// A Btrfs mount names only one of its devices.
	for _, id := range s.names("sys/fs/btrfs") {
		if members := s.names("sys/fs/btrfs/" + id + "/devices"); slices.Contains(members, filepath.Base(dir)) {
			for _, m := range members {
				tops = append(tops, s.path("sys/fs/btrfs", id, "devices", m))
			}
		}
	}
	for _, top := range tops {
		findEncryption(top, maxLayers, &e)
	}
	slices.Sort(e.Formats)
	slices.Sort(e.Unencrypted)
	return hostrules.Encryption{Formats: slices.Compact(e.Formats), Unencrypted: slices.Compact(e.Unencrypted)}
}

func findEncryption(dir string, layers int, e *hostrules.Encryption) {
	if to, err := filepath.EvalSymlinks(dir); err == nil {
		dir = to
	}
	if _, err := os.Lstat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	at := system(dir)
	// CRYPT-INTEGRITY and CRYPT-VERITY are cryptsetup's too, and do not encrypt.
	for _, format := range []string{"LUKS1", "LUKS2", "PLAIN", "TCRYPT", "BITLK"} {
		if strings.HasPrefix(at.text("dm/uuid"), "CRYPT-"+format+"-") {
			e.Formats = append(e.Formats, strings.Replace(format, "PLAIN", "dm-crypt", 1))
			return
		}
	}
	members := at.names("slaves")
	if len(members) == 0 || layers == 0 {
		e.Unencrypted = append(e.Unencrypted, filepath.Base(dir))
		return
	}
	for _, m := range members {
		findEncryption(at.path("slaves", m), layers-1, e)
	}
}

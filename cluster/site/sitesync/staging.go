package sitesync

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// An object can't be appended to. So a copy that is bound for object storage is received and inspected in the state
// directory, and then uploaded.

// stagingTimeout is how long an interrupted transfer is kept there.
const stagingTimeout = 7 * 24 * time.Hour

func isStaged(t *site.Site) bool { return names.IsObjectPath(t.From.Directory) }

func (s *Sites) stagingDir(elem ...string) string {
	return filepath.Join(s.deps.Config.StateDir, "site-incoming", filepath.Join(elem...))
}

// inStaging calls do with the directory for a guest's transfer, or with nil if the site needs none.
func (s *Sites) inStaging(t *site.Site, guest string, do func(fsproxy.Dir) error) error {
	if !isStaged(t) {
		return do(nil)
	}
	path := s.stagingDir(t.Name, guest)
	if err := durable.MkdirAll(path, 0o700); err != nil {
		return err
	}
	dir, err := fsproxy.OpenLocal(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(dir)
}

// staged returns the guests of a site that have a staging directory, and the size of their files.
func (s *Sites) staged(t *site.Site) (guests []string, bytes int64) {
	entries, _ := os.ReadDir(s.stagingDir(t.Name)) // it need not exist
	for _, e := range entries {
		n, _ := measureTree(s.stagingDir(t.Name, e.Name()))
		guests, bytes = append(guests, e.Name()), bytes+n
	}
	return guests, bytes
}

func measureTree(root string) (bytes int64, modified time.Time) {
	_ = filepath.Walk(root, func(_ string, info fs.FileInfo, err error) error { // files vanish as transfers end
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		if err == nil && info.ModTime().After(modified) {
			modified = info.ModTime()
		}
		return nil
	})
	return bytes, modified
}

// cleanStaging removes abandoned transfers, and those of removed sites.
func (s *Sites) cleanStaging() {
	all, _ := fs.Glob(os.DirFS(s.stagingDir()), "*/*") // the pattern is valid
	for _, name := range all {
		_, unknown := s.Find(filepath.Dir(name))
		if _, modified := measureTree(s.stagingDir(name)); unknown == nil && time.Since(modified) < stagingTimeout {
			continue
		}
		if err := os.RemoveAll(s.stagingDir(name)); err != nil {
			s.deps.Log.Warn("remove an abandoned site copy", zap.Error(err))
		}
	}
}

package standby

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/pollux-ha/pollux/internal/names"
)

// Store has the standbys of a host, each in the directory SITE/GUEST.
type Store struct {
	dir    string
	guests sync.Map // by directory
}

// NewStore returns the Store in a directory, which need not exist.
func NewStore(dir string) *Store { return &Store{dir: dir} }

// Guest returns a guest's standby, which may be empty.
func (s *Store) Guest(site, guest string) (*Guest, error) {
	if err := names.Site(site); err != nil {
		return nil, err
	} else if err := names.Guest(guest); err != nil {
		return nil, err
	}
	dir := filepath.Join(s.dir, site, guest)
	g, known := s.guests.Load(dir)
	if !known {
		opened, err := Open(dir)
		if err != nil {
			return nil, err
		}
		g, _ = s.guests.LoadOrStore(dir, opened)
	}
	return g.(*Guest), nil
}

// Sites lists the sites that have standbys.
func (s *Store) Sites() []string { return subdirectories(s.dir) }

// Guests lists the guests of a site that have a standby.
func (s *Store) Guests(site string) []string { return subdirectories(filepath.Join(s.dir, site)) }

func subdirectories(dir string) (all []string) {
	entries, _ := os.ReadDir(dir) // it need not exist
	for _, e := range entries {
		if e.IsDir() && names.Guest(e.Name()) == nil {
			all = append(all, e.Name())
		}
	}
	return all
}

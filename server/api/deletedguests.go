package api

import (
	"net/http"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

func (s *Server) deletedGuests(*http.Request) (any, error) {
	all := []console.DeletedGuest{}
	for _, p := range s.d.Guests().Catalog.All() { // by guest, oldest first
		p.Guest = s.d.Guests().Catalog.GuestOf(p)
		if _, exists := s.d.Node().Guest(p.Guest); exists || p.Kind != restorepoint.Backup || p.Status == restorepoint.Missing {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Guest != p.Guest {
			all = append(all, console.DeletedGuest{Guest: p.Guest})
		}
		g := &all[len(all)-1]
		g.Points, g.Newest, g.Bytes = g.Points+1, p.Time, g.Bytes+p.Bytes
	}
	return all, nil
}

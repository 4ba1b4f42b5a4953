package api

import (
	"net/http"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/console"
)

func (s *Server) restorePoints(r *http.Request) (any, error) {
	name := r.PathValue("name")
	gate := s.d.Guests().Catalog.Gate(name)
	points := gate.Points
	if a, err := s.d.Node().Find(name); err == nil {
		points = s.d.Guests().Backups.State(&a).Plan.Explain(s.d.Guests().Catalog.Owner(a).Cluster, points)
	} else if len(points) == 0 {
		return nil, err
	}
	gate.Explain(points, backupplan.Expired, s.d.Config().Now())
	return console.RestorePoints{Points: append([]console.RestorePoint{}, points...)}, nil
}

func (s *Server) storedGuests(r *http.Request) (any, error) {
	guests, warnings, err := s.d.Guests().Backups.StoredGuests(r.Context(), r.URL.Query().Get("directory"))
	return console.StoredGuests{Guests: append([]console.StoredGuest{}, guests...), Warnings: warnings}, err
}

var ScanBackups = declare(Declaration{
	Name: "scan-backups", Route: "POST /api/v1/guests/{name}/scan-backups", Summary: "Add the backups in a directory to a guest's restore points",
	Roles: admins, anyGuest: true,
	Audit: logged("scan", "scanned", "for backups of {guest}[ in {path}]", 0),
}, func(c *call, q *console.ScanRequest, out *console.RestorePoints) (action, error) {
	scan := func(dryRun bool) (err error) {
		out.Warnings, err = c.Restores.Import(c.ctx, c.name, q.Directory, q.Operator, dryRun)
		out.Points = append([]console.RestorePoint{}, c.Catalog.List(c.name)...)
		return err
	}
	return func() error { return scan(false) }, scan(true)
})

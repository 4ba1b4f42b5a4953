package restorepoint

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Request is an operator's choice of a point. Without ID and Number it means the newest one up to At.
type Request struct {
	ID        string
	Directory string
	Number    int // in Directory
	At        time.Time
	Host      string // consider only the points of this host
	// UnknownOwner is true if the guest does not exist, so that no point has the status OtherGuest.
	UnknownOwner bool
}

// Select resolves the request among sorted points.
func (r Request) Select(all []Point) (p Point, warnings []string, err error) {
	points := slices.DeleteFunc(slices.Clone(all), func(p Point) bool { return !r.matches(p) })
	if len(points) == 0 {
		return p, nil, r.notFound(all)
	}
	for i, p := range points {
		if p.Status == Unavailable && p.Unreadable != "" && !p.Unmounted { // its storage may be back, which only reading shows
			points[i].Status = Good
		}
	}
	own := slices.DeleteFunc(slices.Clone(points), func(p Point) bool { return p.Status == OtherGuest })
	if len(own) > 0 {
		points = own
	}
	p = points[len(points)-1]
	rival := func(o Point) bool { // within a cluster, guests have had the name one after another
		return o.UUID != "" && p.UUID != "" && o.UUID != p.UUID && (o.Cluster == "" || o.Cluster != p.Cluster)
	}
	if i := slices.IndexFunc(points, rival); i >= 0 && r.UnknownOwner {
		return p, nil, fmt.Errorf("several guests have this name: %s has UUID %s, and %s has %s. Name the restore point", p.Label(), p.UUID, points[i].Label(), points[i].UUID)
	}
	if r.ID != "" || r.Number != 0 || len(own) == 0 {
		switch p.Status {
		case Good, OtherGuest: // the images identify their owner
			return p, nil, nil
		case Damaged: // the restore checks all that it reads, and may not need the damaged part
			return p, []string{p.Problem()}, nil
		}
		return p, nil, errors.New(p.Problem())
	}
	if p, err = Newest(points, r.At); err != nil {
		return p, nil, err
	}
	warnings = r.skipped(all, p)
	if r.UnknownOwner && slices.ContainsFunc(points, func(o Point) bool { return o.UUID != "" && p.UUID != "" && o.UUID != p.UUID }) {
		warnings = append(warnings, "several guests have had this name: this restore point is of the one with UUID "+p.UUID)
	}
	return p, warnings, nil
}

func (r Request) matches(p Point) bool {
	switch {
	case r.Host != "" && !slices.Contains(p.Hosts, r.Host):
		return false
	case r.ID != "":
		return p.ID == r.ID
	case r.Directory != "" && p.Status == Missing: // the operator means what the directory holds now
		return false
	}
	return r.Number == 0 || p.Number == r.Number && p.Directory == r.Directory
}

func (r Request) notFound(all []Point) error {
	what := "restore point"
	if r.ID != "" {
		what = fmt.Sprintf("restore point %.40q", r.ID)
	} else if r.Number != 0 {
		what = fmt.Sprintf("backup %d in %s", r.Number, r.Directory)
	}
	if r.Host != "" {
		what += " on " + r.Host
	}
	if len(all) == 0 {
		return fmt.Errorf("there is no %s: name the directory of the backups with --from", what)
	}
	newest := all[len(all)-1]
	return fmt.Errorf("there is no %s; the newest: %s", what, cmp.Or(newest.Problem(), newest.Label()))
}

// skipped warns of the newest point that was passed over.
func (r Request) skipped(all []Point, selected Point) []string {
	for _, p := range slices.Backward(all) {
		if p.Capture == selected.Capture {
			break
		}
		if p.Kind != Undo && (r.At.IsZero() || !p.Time.After(r.At)) {
			return []string{"a newer restore point is not used: " + cmp.Or(p.Problem(), p.Label())}
		}
	}
	return nil
}

package exports

import (
	"slices"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// Points opens restore points without restoring them. Other processes read the images; the daemon only keeps them from
// being deleted.
type Points struct {
	Config     *config.Config
	Tasks      *taskgroup.Group
	Catalog    *catalog.Catalog
	Peers      *peers.Client
	Log        *operations.Log
	Records    *eventqueue.Recorder
	Signatures *operations.Signatures

	mu       sync.Mutex
	sessions []*session
}

// Source is what another process on this host needs to open a restore point.
type Source struct {
	Point   restorepoint.Point
	Targets hostfile.Targets
	KeysDir string
	Buckets config.Buckets
}

// Find returns a point that can be opened. A damaged one can: all that is read is verified.
func (p *Points) Find(guest, id string) (restorepoint.Point, error) {
	points := p.Catalog.List(guest)
	if !slices.ContainsFunc(points, func(point restorepoint.Point) bool { return point.ID == id }) {
		return restorepoint.Point{}, errdefs.Errorf("there is no restore point %.40q: choose an ID from `pollux guest restore-points %s`", id, textfmt.Shell(guest))
	}
	point, _, err := restorepoint.Request{ID: id}.Select(points)
	if err != nil {
		return point, errdefs.Errorf("%w", err)
	}
	return point, nil
}

// Local is Find for a point on this host.
func (p *Points) Local(guest, id string) (Source, error) {
	point, err := p.Find(guest, id)
	if err == nil && !slices.Contains(point.Hosts, p.Config.Name) {
		err = errdefs.Errorf("the restore point is on %s: run this command there", strings.Join(point.Hosts, " or "))
	}
	return Source{point, p.Config.DumpTargets(), p.Config.KeysDir(), p.Config.S3}, err
}

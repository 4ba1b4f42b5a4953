package web

import (
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

// restorePoints returns a guest's restore points, newest first.
func (v *pageRequest) restorePoints(guest string) ([]console.RestorePoint, error) {
	var list console.RestorePoints
	err := v.get("/guests/"+url.PathEscape(guest)+"/restore-points", &list)
	slices.Reverse(list.Points)
	return list.Points, err
}

func viewRestorePoints(v *pageRequest) (*view, error) {
	name := v.PathValue("name")
	points, err := v.restorePoints(name)
	if err != nil {
		return nil, err
	}
	o := &view{
		Heading: name + " has " + countOrNo(len(points), "restore point", "restore points"),
		Lead:    "Each contains all writes acknowledged before its time. To restore in place, stop the guest first.",
		Tabs:    backupsTab.links(name),
	}
	g := &console.Guest{}
	if v.get("/guests/"+url.PathEscape(name), g) != nil {
		g, o.Tabs, o.Lead = nil, nil, "This guest does not exist in the cluster. A restore creates it again."
	}
	o.Body = v.pointList(name, g, points)
	return o, nil
}

// pointList is a table of restore points.
type pointList struct {
	Page, Restore, Action string
	MayRestore, MayBrowse bool
	Points                []console.RestorePoint
	Older                 int    // how many are not listed
	Problem               string // why there is no list
}

// pointList chooses how points are restored: a running guest as a new one, and one that does not exist (g is nil) by
// creating it.
func (v *pageRequest) pointList(name string, g *console.Guest, points []console.RestorePoint) pointList {
	page := "/guests/" + url.PathEscape(name)
	restore, action := page+"/do/restore?", "Restore"
	if g == nil {
		restore = "/restore?name=" + url.QueryEscape(name) + "&"
	} else if !restorable(g) {
		restore, action = page+"/do/restore-as?", "Restore as a new guest"
	}
	return pointList{Page: page, Restore: restore + "point=", Action: action, MayRestore: v.who.can(api.RestoreGuest), MayBrowse: v.who.can(api.ListFiles), Points: points}
}

// pointsShown is how many restore points the backups tab lists.
const pointsShown = 10

// backups adds the newest restore points. The rest of the tab works without them.
func (b *guestBody) backups(v *pageRequest, _ string) {
	points, err := v.restorePoints(b.Name)
	older := max(0, len(points)-pointsShown)
	b.RestorePoints = v.pointList(b.Name, b.Guest, points[:len(points)-older])
	b.RestorePoints.Older, b.Holds = older, v.holds(b.Name)
	if err != nil {
		b.RestorePoints.Problem = errorSentence(asError(err))
	}
}

// restorable reports whether a guest's disks may be replaced: it is stopped or suspended, or its hosts may be lost.
func restorable(g *console.Guest) bool {
	return stopped(g) || g.State == health.Suspended || health.IsDown(g.State)
}

func submitScan(v *pageRequest, q url.Values) (string, *view, error) {
	page := "/guests/" + url.PathEscape(v.PathValue("name"))
	request := console.ScanRequest{Directory: path.Clean(strings.TrimSpace(q.Get("directory")))}
	return page + "/restore-points", nil, v.run(api.ScanBackups.Request(v.PathValue("name"), request), nil)
}

// pointOptions are the choices of the restore form.
func pointOptions(v *pageRequest, g *console.Guest) []option {
	options := []option{{"", "From the directory below"}}
	points, _ := v.restorePoints(g.Name) // a directory works without the list
	for _, p := range points {
		options = append(options, option{p.ID, fmt.Sprintf("%s, %s, %s: %s", restorepoint.FormatTime(p.Time), p.Kind, p.Status, p.Location())})
	}
	return options
}

// reviewed reports whether a restore form comes from the page of reviewRestore.
func reviewed(q url.Values) bool { return q.Has("reviewed") }

// reviewRestore shows the dry run of a restore. Its button sends the form again, for the very point that was shown.
func reviewRestore(plan console.DiskJobBegun, q url.Values) *view {
	q = maps.Clone(q)
	q.Set("reviewed", "yes")
	q.Set("host", plan.Host)
	q.Set("point", plan.Point)
	q.Del("backup")
	source, back := fmt.Sprintf("backup %d in %s", plan.Backup, plan.Directory), "/guests"
	if plan.Snapshot != "" {
		source = "snapshot " + plan.Snapshot
	}
	if !plan.New {
		back += "/" + url.PathEscape(plan.Guest) + string(backupsTab)
	}
	return &view{
		form: "restorereview", Tone: toneCritical,
		Heading: fmt.Sprintf("Restore %s as of %s?", plan.Guest, restorepoint.FormatTime(plan.Time)),
		Lead:    fmt.Sprintf("The disks are restored from %s on %s.", textfmt.Text(source), plan.Host),
		Body: struct {
			console.DiskJobBegun
			Fields url.Values
			Back   string
		}{plan, q, back},
	}
}

package backupplan

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// Reasons for the retention of a backup, besides the names of Calendar's rules.
const (
	Recent  = "recent"  // it, or its chain, is needed for Plan.Keep
	Parent  = "parent"  // a kept backup depends on it
	Undated = "undated" // its date is unreadable, so a rule may need it
	Held    = "held"    // an earlier plan or policy made it
	Expired = "expired" // nothing keeps it
)

// Chain is a folder of backups.
type Chain struct {
	Series
	Points []restorepoint.Point // by ascending number
}

// Verdict describes what remains of a Chain.
type Verdict struct {
	All     bool // nothing is deleted
	Through int  // otherwise, the highest number that stays; 0: the folder is deleted
	// Only is set instead of Through if some of a folder's packed backups stay. It has the numbers of the others.
	Only    []int
	Reasons map[int][]string // by number
}

// separable reports whether the backups of a chain expire one by one.
func (p *Posted) separable(c Chain) bool {
	return p.FullEvery == 0 && len(c.Points) > 0 && !slices.ContainsFunc(c.Points, func(b restorepoint.Point) bool { return !b.Packed })
}

// retainEach is Retain for a separable chain, which the given number of good backups follow.
func (p *Posted) retainEach(c Chain, newer int, selected [][]string) Verdict {
	v := Verdict{Reasons: map[int][]string{}}
	for j, b := range slices.Backward(c.Points) {
		reasons := selected[j]
		switch {
		case newer < p.Keep:
			reasons = append([]string{Recent}, reasons...)
		case b.Time.IsZero() && p.Calendar != Calendar{}:
			reasons = []string{Undated}
		case reasons == nil:
			reasons, v.Only = []string{Expired}, append(v.Only, b.Number)
		}
		if v.Reasons[b.Number] = reasons; b.Damage == "" && !c.Damaged {
			newer++
		}
	}
	if v.All = v.Only == nil; len(v.Only) == len(c.Points) {
		v.Only = nil
	}
	return v
}

// Retain applies the retention to chains, which are in the order of their creation. The current time plays no part.
func (p *Posted) Retain(chains []Chain) []Verdict {
	zone, _ := schedule.Zone(p.Zone) // already validated
	var series []Series
	var candidates []Candidate
	for _, c := range chains {
		damaged := func(b restorepoint.Point) bool { return b.Damage != "" }
		s, separable := c.Series, p.separable(c)
		if separable {
			s.Backups = len(slices.DeleteFunc(slices.Clone(c.Points), damaged))
		} else {
			s.Damaged = s.Damaged || slices.ContainsFunc(c.Points, damaged)
		}
		series = append(series, s)
		unlocated := c.Damaged && !slices.ContainsFunc(c.Points, damaged)
		for _, b := range c.Points {
			candidate := Candidate{b.Time.In(cmp.Or(zone, time.UTC)), b.Number, unlocated || damaged(b)}
			if separable {
				candidate.Depth = 1
			}
			candidates = append(candidates, candidate)
		}
	}
	old, selected := p.Expired(series), p.Select(candidates)
	verdicts := make([]Verdict, len(chains))
	for i, c := range chains {
		if p.separable(c) {
			verdicts[i], selected = p.retainEach(c, good(series[i+1:]), selected), selected[len(c.Points):]
			continue
		}
		v := Verdict{All: i >= old, Reasons: map[int][]string{}}
		for j, b := range slices.Backward(c.Points) {
			reasons := selected[j]
			switch {
			case i >= old:
				reasons = append([]string{Recent}, reasons...)
			case b.Time.IsZero() && p.Calendar != Calendar{}:
				reasons = []string{Undated}
			case reasons != nil:
			case v.Through > 0:
				reasons = []string{Parent}
			default:
				v.Reasons[b.Number] = []string{Expired}
				continue
			}
			v.Reasons[b.Number], v.Through, v.All = reasons, max(v.Through, b.Number), v.All || j == len(c.Points)-1
		}
		verdicts[i], selected = v, selected[len(c.Points):]
	}
	return verdicts
}

func good(all []Series) (backups int) {
	for _, s := range all {
		if !s.Damaged {
			backups += s.Backups
		}
	}
	return backups
}

// A folder's name ends with the policy that made it, if any: ehr.0012.2026-12-21@gold.
var folderName = regexp.MustCompile(`\.([0-9]{4,})\.[0-9]+-[0-9]{2}-[0-9]{2}(?:@([a-z0-9-]+))?$`)

// FolderSuffix follows the date in the names of new folders.
func (p *Posted) FolderSuffix() string {
	if p.Policy == "" {
		return ""
	}
	return "@" + p.Policy
}

// Made reports whether a folder is from this policy, or like this plan from none.
func (p *Posted) Made(folder string) bool {
	m := folderName.FindStringSubmatch(folder)
	return m != nil && m[2] == p.Policy
}

// Manages reports whether retention applies to a folder. Changing a guest's policy must not delete its backups.
func (p *Posted) Manages(folder string) bool { return p.Adopted || p.Made(folder) }

// Explain returns a guest's listed points with Retention set for those in the plan's folders. p may be nil.
func (p *Posted) Explain(cluster string, points []restorepoint.Point) []restorepoint.Point {
	points = slices.Clone(points)
	byHost := map[string][]restorepoint.Point{}
	reasons := map[string][]string{}
	for _, b := range points {
		switch {
		case p == nil || b.Kind != restorepoint.Backup || b.Status == restorepoint.Missing || b.Status == restorepoint.OtherGuest:
		case path.Dir(b.Directory) != p.Directory || !folderName.MatchString(b.Directory):
		case b.MissingKey != "":
		case b.Cluster != "" && (b.Cluster != cluster || b.Index < p.Created): // from before the guest was recreated, and never pruned
		case !p.Manages(b.Directory):
			reasons[b.ID] = []string{Held}
		default:
			for _, host := range b.Hosts {
				byHost[host] = append(byHost[host], b)
			}
		}
	}
	// Each host prunes what it sees. In a shared directory, the host that has listed the most is up to date.
	for _, host := range slices.SortedFunc(maps.Keys(byHost), func(a, b string) int { return cmp.Or(len(byHost[a])-len(byHost[b]), cmp.Compare(a, b)) }) {
		chains := chainsOf(byHost[host])
		for i, v := range p.Retain(chains) {
			for _, b := range chains[i].Points {
				reasons[b.ID] = v.Reasons[b.Number]
			}
		}
	}
	for i := range points {
		points[i].Retention = reasons[points[i].ID]
	}
	return points
}

func chainsOf(points []restorepoint.Point) (chains []Chain) {
	order := map[string]int{}
	for _, b := range points {
		order[b.Directory], _ = strconv.Atoi(folderName.FindStringSubmatch(b.Directory)[1])
	}
	slices.SortFunc(points, func(a, b restorepoint.Point) int {
		return cmp.Or(order[a.Directory]-order[b.Directory], cmp.Compare(a.Directory, b.Directory), a.Number-b.Number)
	})
	for i, b := range points {
		if i == 0 || b.Directory != points[i-1].Directory {
			chains = append(chains, Chain{})
		}
		c := &chains[len(chains)-1]
		c.Points, c.Backups = append(c.Points, b), c.Backups+1
	}
	return chains
}

// RetentionEffect is what a change does to existing backups.
type RetentionEffect struct {
	// Expiring are no longer kept, and are deleted after their guest's next backup. At most 1000 are listed.
	Expiring []restorepoint.Point `json:"expiring,omitempty"`
	Warnings []string             `json:"warnings,omitempty"`
}

// Expiring returns the points that next would delete and old would not, with the reasons that keep them now. Either
// plan may be nil.
func Expiring(old, next *Posted, cluster string, points []restorepoint.Point) (lost []restorepoint.Point) {
	before := old.Explain(cluster, points)
	for i, b := range next.Explain(cluster, points) {
		if slices.Contains(b.Retention, Expired) && !slices.Contains(before[i].Retention, Expired) {
			lost = append(lost, before[i])
		}
	}
	return lost
}

package web

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/console"
)

// period is the time range of a load page.
type period struct {
	ID, Title, Description string
	minutes                int
}

var periods = []period{
	{"now", "Now", "now", 0}, {"hour", "Hour", "in the last hour", 60}, {"day", "Day", "in the last 24 hours", 24 * 60},
	{"week", "Week", "in the last 7 days", 7 * 24 * 60}, {"month", "Month", "in the last 30 days", 30 * 24 * 60},
}

// maxLoadRows limits the guests on a load page. The rest contribute little.
const maxLoadRows = 50

// loadBody is the data of the load pages.
type loadBody struct {
	Path    string
	Periods []period
	Period  period
	Back    struct{ Path, Name string } // the page of the host
	Alarms  []notice
	Groups  []figureGroup
	Hosts   []loadRow
	Guests  []loadRow
	More    int // guests that are not listed
}

type figureGroup struct {
	Title   string
	Figures []figure
}

// loadRow is a host or a guest in a table.
type loadRow struct {
	Name, Where string
	Cores       float64
	Part        string // the time with data, if that is much less than the period
	values      map[string]float64
}

func (v *pageRequest) loadBody(offered []period, fallback string) (*loadBody, error) {
	id := cmp.Or(v.URL.Query().Get("last"), fallback)
	i := slices.IndexFunc(offered, func(p period) bool { return p.ID == id })
	if i < 0 {
		return nil, &console.Error{Code: codeNoPage, Message: "No such period."}
	}
	return &loadBody{Path: v.URL.EscapedPath(), Periods: offered, Period: offered[i]}, nil
}

// load returns the load of a host, or of all if host is empty.
func (v *pageRequest) load(host string, p period) (console.Load, error) {
	q := url.Values{}
	if host != "" {
		q.Set("host", host)
	}
	if p.minutes == 0 {
		return cachedGet[console.Load](v, "/load?"+q.Encode())
	}
	q.Set("minutes", fmt.Sprint(p.minutes))
	return cachedGetFor[console.Load](v, "/load?"+q.Encode(), historyTTL, false)
}

func (v *pageRequest) series(of string, p period) (console.Series, error) {
	return cachedGetFor[console.Series](v, fmt.Sprintf("%s/series?minutes=%d", of, p.minutes), historyTTL, false)
}

// viewLoad shows which host is the busiest, and which guests cause it.
func viewLoad(v *pageRequest) (*view, error) {
	b, err := v.loadBody(periods, "now")
	if err != nil {
		return nil, err
	}
	load, err := v.load("", b.Period)
	if err != nil {
		return nil, err
	}
	o := &view{Heading: "No load data " + b.Period.Description, Lead: "Hosts report load a few seconds after they start. Hosts running an older version do not report it.", Body: b}
	most := -1.0
	for _, h := range load.Hosts {
		row := loadRow{Name: h.Name, Part: b.part(h.KnownSeconds), values: h.Values}
		b.Hosts = append(b.Hosts, row)
		if share, known := h.Values[timeseries.CPU.String()]; known && share > most {
			most, o.Heading, o.Lead = share, h.Name+" is the busiest host now", row.hostText("Its", "are")
			if b.Period.minutes > 0 {
				o.Heading, o.Lead = h.Name+" was the busiest host "+b.Period.Description, row.hostText("On average its", "were")
			}
		}
	}
	b.list(load.Guests)
	return o, b.warn(v, o, "")
}

// viewHostLoad shows a host's load history, and which guests caused it.
func viewHostLoad(v *pageRequest) (*view, error) {
	m, err := v.findMember()
	if err != nil {
		return nil, err
	}
	b, err := v.loadBody(periods[1:], "day")
	if err != nil {
		return nil, err
	}
	s, err := v.series("/members/"+url.PathEscape(m.Name), b.Period)
	if err != nil {
		return nil, err
	}
	load, err := v.load(m.Name, b.Period)
	if err != nil {
		return nil, err
	}
	_, memory, _ := timeseries.MeanAndMax(s.Values[timeseries.MemoryTotal.String()])
	b.Back.Path, b.Back.Name = "/hosts/"+url.PathEscape(m.Name), m.Name
	b.draw("Load", figures(hostCharts, s, memory))
	b.list(load.Guests)
	o := &view{Heading: fmt.Sprintf("Load of %s %s", m.Name, b.Period.Description), Lead: busiest(load.Guests), Body: b}
	if len(b.Groups) == 0 {
		o.Lead = "No data for this period: the host was off, or runs an older version."
	}
	return o, b.warn(v, o, m.Name)
}

// viewGuestLoad shows a guest's load history and replication overhead.
func viewGuestLoad(v *pageRequest) (*view, error) {
	at := "/guests/" + url.PathEscape(v.PathValue("name"))
	g, err := cachedGet[*console.Guest](v, at)
	if err != nil {
		return nil, err
	}
	b, err := v.loadBody(periods[1:], "day")
	if err != nil {
		return nil, err
	}
	s, err := v.series(at, b.Period)
	if err != nil {
		return nil, err
	}
	b.draw("Load", figures(guestCharts, s, float64(g.Spec.MemoryBytes)))
	b.draw("Protection overhead", figures(slices.Concat(costCharts, checkpointCharts), s, float64(g.Spec.MemoryBytes)))
	o := &view{Heading: fmt.Sprintf("Load of %s %s", g.Name, b.Period.Description), Body: b, Tabs: loadTab.links(g.Name)}
	o.Lead = fmt.Sprintf("%s, %s of memory. Gaps in a line mean no data.", count(g.Spec.CPUs, "vCPU", "vCPUs"), size(g.Spec.MemoryBytes))
	if len(b.Groups) == 0 {
		o.Lead = "No data for this period: the guest was not running, or has just started."
	}
	return o, nil
}

func (b *loadBody) draw(title string, all []figure) {
	if len(all) > 0 {
		b.Groups = append(b.Groups, figureGroup{title, all})
	}
}

func (b *loadBody) list(guests []console.GuestLoad) {
	b.More = max(len(guests)-maxLoadRows, 0)
	for _, g := range guests[:len(guests)-b.More] {
		var where []string
		if len(g.Hosts) > 0 {
			where = append(where, "on "+and(g.Hosts))
		}
		if len(g.Replicas) > 0 {
			where = append(where, "replica on "+and(g.Replicas))
		}
		b.Guests = append(b.Guests, loadRow{g.Name, strings.Join(where, ", "), g.Cores, b.part(g.KnownSeconds), g.Values})
	}
}

func (b *loadBody) part(seconds float64) string {
	if seconds == 0 || seconds >= 0.9*60*float64(b.Period.minutes) {
		return ""
	}
	return span(seconds)
}

// warn adds the CPU and memory alarms of a host, or of all if host is empty.
func (b *loadBody) warn(v *pageRequest, o *view, host string) error {
	all, err := v.notices()
	b.Alarms = slices.DeleteFunc(all, func(a notice) bool {
		return a.Code != alarms.HostBusy && a.Code != alarms.MemoryLow || host != "" && a.Host != host
	})
	if len(b.Alarms) > 0 {
		o.Tone = toneWarning
	}
	return err
}

// loadNow is the current load as a sentence for a guest's or host's page. Description is empty if it is unknown.
type loadNow struct{ Path, Description string }

func (v *pageRequest) hostLoadNow(name string) loadNow {
	now := loadNow{Path: "/hosts/" + url.PathEscape(name) + "/load"}
	if load, err := cachedHistory[console.Load](v, "/load?host="+url.QueryEscape(name)); err == nil && len(load.Hosts) > 0 {
		now.Description = strings.TrimSpace(loadRow{values: load.Hosts[0].Values}.hostText("Its", "are") + " " + busiest(load.Guests))
	}
	return now
}

func (v *pageRequest) guestLoadNow(g *console.Guest) loadNow {
	now := loadNow{Path: "/guests/" + url.PathEscape(g.Name) + "/load"}
	if g.Primary == "" {
		return now
	}
	load, _ := cachedHistory[console.Load](v, "/load?host="+url.QueryEscape(g.Primary))
	for _, o := range load.Guests {
		if r := (loadRow{values: o.Values}); o.Name == g.Name && r.has(timeseries.CPU) {
			now.Description = fmt.Sprintf("vCPU usage is %s. It consumes %s of host memory.", r.CPU(), r.of(timeseries.Memory, "bytes"))
		}
	}
	return now
}

func busiest(guests []console.GuestLoad) string {
	if len(guests) == 0 || guests[0].Cores < 0.01 {
		return ""
	}
	return fmt.Sprintf("The guest using the most CPU time is %s: %s.", guests[0].Name, amount(guests[0].Cores, "cores"))
}

func (r loadRow) hostText(its, are string) string {
	if !r.has(timeseries.CPU) {
		return ""
	}
	return fmt.Sprintf("%s CPUs %s %s busy, and %s of %s of memory %s in use.", its, are, r.CPU(), r.of(timeseries.Memory, "bytes"), r.MemoryTotal(), are)
}

func (r loadRow) has(l timeseries.Metric) bool {
	_, known := r.values[l.String()]
	return known
}

func (r loadRow) of(l timeseries.Metric, unit string) string {
	if !r.has(l) {
		return "–"
	}
	return amount(r.values[l.String()], unit)
}

// The cells of a row.
func (r loadRow) Known() bool         { return r.has(timeseries.CPU) }
func (r loadRow) CPU() string         { return r.of(timeseries.CPU, "%") }
func (r loadRow) Peak() string        { return r.of(timeseries.CPUPeak, "%") }
func (r loadRow) CPUs() string        { return r.of(timeseries.CPUs, "cores") }
func (r loadRow) Taken() string       { return amount(r.Cores, "cores") }
func (r loadRow) MemoryTotal() string { return r.of(timeseries.MemoryTotal, "bytes") }
func (r loadRow) Read() string        { return r.of(timeseries.DiskRead, "bytes/s") }
func (r loadRow) Written() string     { return r.of(timeseries.DiskWritten, "bytes/s") }
func (r loadRow) Received() string    { return r.of(timeseries.NetReceived, "bytes/s") }
func (r loadRow) Sent() string        { return r.of(timeseries.NetSent, "bytes/s") }

// Memory returns the memory in use, or that of the replica if only the replica is there.
func (r loadRow) Memory() string {
	if !r.has(timeseries.Memory) {
		return r.of(timeseries.ReplicaMemory, "bytes")
	}
	return r.of(timeseries.Memory, "bytes")
}

// Overhead returns the CPU time used outside the guests.
func (r loadRow) Overhead() string {
	if !r.has(timeseries.OverheadCores) && !r.has(timeseries.ReplicaCores) {
		return "–"
	}
	return amount(r.values[timeseries.OverheadCores.String()]+r.values[timeseries.ReplicaCores.String()], "cores")
}

package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// StatusQuery selects the guests in the response to GET /api/v1/status: those that match all given filters. The rest of
// the response always covers the whole cluster.
type StatusQuery struct {
	Guests []string // guest: one of these names, which may contain *, ? and [a-z]
	Hosts  []string // host: its primary or replica, or without a primary its current disk, is on one of these
	States []string // state: one of these
	Tags   []string // tag: all of these
	AtRisk bool     // at_risk: it is among ClusterStatus.AtRisk
	// Limit is the page size; 0 means all. The page starts after the name After, which need not exist.
	Limit int
	After string
}

// StatusPage describes which guests a status contains.
type StatusPage struct {
	Total    int `json:"total"`    // in the cluster
	Matching int `json:"matching"` // on all pages
	// Next is the After of the next page; empty on the last page.
	Next string `json:"next,omitempty"`
}

// maxQueryValues limits each list of a StatusQuery, and maxQueryValueBytes each value.
const maxQueryValues, maxQueryValueBytes = 100, 100

// Values returns the query as URL parameters. It is empty if all guests are selected.
func (q StatusQuery) Values() url.Values {
	v := url.Values{}
	for key, values := range map[string][]string{"guest": q.Guests, "host": q.Hosts, "state": q.States, "tag": q.Tags} {
		if len(values) > 0 {
			v[key] = values
		}
	}
	if q.AtRisk {
		v.Set("at_risk", "true")
	}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.After != "" {
		v.Set("after", q.After)
	}
	return v
}

// ParseStatusQuery is the reverse of Values. Lists may also be given with commas.
func ParseStatusQuery(v url.Values) (q StatusQuery, err error) {
	for key, list := range map[string]*[]string{"guest": &q.Guests, "host": &q.Hosts, "state": &q.States, "tag": &q.Tags} {
		if v.Has(key) {
			*list = strings.Split(strings.Join(v[key], ","), ",")
		}
		if len(*list) > maxQueryValues || slices.ContainsFunc(*list, func(s string) bool { return s == "" || len(s) > maxQueryValueBytes }) {
			return q, Errorf(CodeInvalid, "%s: specify up to %d values, each of 1 to %d bytes", key, maxQueryValues, maxQueryValueBytes)
		}
	}
	if q.AtRisk, err = strconv.ParseBool(cmp.Or(v.Get("at_risk"), "false")); err != nil {
		return q, Errorf(CodeInvalid, "at_risk: specify true or false")
	}
	if q.Limit, err = strconv.Atoi(cmp.Or(v.Get("limit"), "0")); err != nil || q.Limit < 0 {
		return q, Errorf(CodeInvalid, "limit: specify a number of guests, or 0 for all")
	}
	q.After = v.Get("after")
	for _, pattern := range q.Guests {
		if _, err := path.Match(pattern, ""); err != nil {
			return q, Errorf(CodeInvalid, "guest %q is not a name or pattern: specify one like ehr, ward-* or pc[0-9]", pattern)
		}
	}
	for _, state := range q.States {
		if !slices.Contains(health.States, state) {
			return q, Errorf(CodeInvalid, "unknown state %q: specify one of %s", state, strings.Join(health.States, ", "))
		}
	}
	return q, nil
}

// Select filters the guests of a status by the query. It does not modify the original slice.
func (q StatusQuery) Select(s *ClusterStatus) error {
	if len(q.Values()) == 0 || s.Apart != "" {
		return nil
	}
	for _, host := range q.Hosts { // a typo must not appear as a host without guests
		if !slices.ContainsFunc(s.Members, func(m Member) bool { return m.Name == host }) && !slices.ContainsFunc(s.Guests, func(g Guest) bool { return isOn(&g, host) }) {
			return Errorf(CodeInvalid, "there is no host %s: `pollux status` lists all", textfmt.Text(host))
		}
	}
	risk := map[string]bool{}
	for _, name := range s.AtRisk {
		risk[name] = true
	}
	page, chosen, shown := &StatusPage{Total: len(s.Guests)}, []Guest{}, map[string]bool{}
	for i := range s.Guests {
		g := &s.Guests[i]
		if !q.matches(g) || q.AtRisk && !risk[g.Name] {
			continue
		}
		switch page.Matching++; {
		case g.Name <= q.After:
		case q.Limit == 0 || len(chosen) < q.Limit:
			chosen, shown[g.Name] = append(chosen, *g), true
		default:
			page.Next = chosen[len(chosen)-1].Name
		}
	}
	s.Guests, s.Page = chosen, page
	s.WithoutBackupPlan = slices.DeleteFunc(slices.Clone(s.WithoutBackupPlan), func(name string) bool { return !shown[name] })
	return nil
}

func (q StatusQuery) matches(g *Guest) bool {
	oneOf := func(values []string, is func(string) bool) bool {
		return len(values) == 0 || slices.ContainsFunc(values, is)
	}
	named := func(pattern string) bool {
		is, _ := path.Match(pattern, g.Name)
		return is
	}
	return oneOf(q.Guests, named) && oneOf(q.Hosts, func(host string) bool { return isOn(g, host) }) &&
		oneOf(q.States, func(state string) bool { return g.State == state }) &&
		!slices.ContainsFunc(q.Tags, func(tag string) bool { return !slices.Contains(g.Tags, tag) })
}

func isOn(g *Guest, host string) bool {
	return g.Primary == host || g.Replica == host || g.Primary == "" && g.CurrentDisk == host
}

// StatusOf is like Status for the selected guests. It returns a nil status if unless is the Revision of an earlier
// response to the same query and nothing has changed.
func (c *Client) StatusOf(ctx context.Context, q StatusQuery, unless string) (*ClusterStatus, error) {
	header, where := http.Header{}, "/status"
	if unless != "" {
		header.Set("If-None-Match", "W/"+strconv.QuoteToASCII(unless))
	}
	if v := q.Values(); len(v) > 0 {
		where += "?" + v.Encode()
	}
	resp, err := c.send(ctx, http.MethodGet, where, header, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotModified {
		return nil, nil
	}
	return decodeResponse[ClusterStatus](resp)
}

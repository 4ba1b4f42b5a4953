package web

import (
	"cmp"
	"html"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/internal/textsearch"
)

const (
	headingWeight, pageTitleWeight = 5, 2
	// referenceWeight ranks generated reference pages, which mention everything, below the pages that explain a task.
	referenceWeight = 0.5
	// minCoverage is the fraction of a query's words that a section must match.
	minCoverage = 0.5
)

var manualSynonyms = []string{
	"guest vm", "host node server", "failover takeover", "quorum majority", "delete remove", "upgrade update", "mail email",
	"cpu vcpu processor", "memory ram", "certificate cert", "restart reboot", "failed dead died broken",
	"grow resize enlarge extend expand increase", "alert notification notify", "totp 2fa mfa",
}

var phrasalVerb = regexp.MustCompile(`(?i)\b(log in|log out|back up|shut down|fail over|fail back|switch over|roll back)\b`)

// joinVerbs spells two-word verbs like their nouns, so that "log in" finds "login" instead of logs.
func joinVerbs(text string) string {
	return phrasalVerb.ReplaceAllStringFunc(text, func(verb string) string { return strings.ReplaceAll(verb, " ", "") })
}

// manualEntries holds the sections of the manual, and the configuration keys that it lists.
type manualEntries struct {
	sections []manualSection
	index    *textsearch.Index // of sections
	keys     []searchItem
}

type manualSection struct {
	title, link, text string
	weight            float64
}

var (
	manualHeading = regexp.MustCompile(`<h[2-6] id="([^"]*)">(.*)</h[2-6]>`)
	manualKey     = regexp.MustCompile(`<tr>\n<td>(<code>.*)</td>\n((?s:.*?))</tr>`)
	markup        = regexp.MustCompile(`<[^>]*>`)
)

func stripMarkup(text string) string { return html.UnescapeString(markup.ReplaceAllString(text, "")) }

// manualIndex is built by the first search.
var manualIndex = sync.OnceValues(func() (m manualEntries, err error) {
	all, err := manual()
	purposes := map[string]string{}
	for _, group := range all[contentsPage].menu {
		for _, e := range group.Entries {
			purposes[e.Link] = e.Purpose
		}
	}
	var documents []textsearch.Document
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name == contentsPage {
			continue
		}
		c := all[name]
		headings := manualHeading.FindAllStringSubmatch(string(c.HTML), -1)
		for i, body := range manualHeading.Split(string(c.HTML), -1) {
			s := manualSection{title: c.Title, link: "/manual/" + name, text: stripMarkup(body), weight: 1}
			heading := c.Title + " " + purposes[s.link]
			if i > 0 {
				heading = stripMarkup(headings[i-1][2])
				s.title, s.link = c.Title+": "+heading, s.link+"#"+headings[i-1][1]
			}
			if i > 0 && strings.TrimSpace(s.text) == "" { // the heading only groups other sections
				continue
			}
			if c.generated {
				s.weight = referenceWeight
			}
			m.sections = append(m.sections, s)
			documents = append(documents, textsearch.Document{
				{Text: joinVerbs(heading), Weight: headingWeight}, {Text: c.Title, Weight: pageTitleWeight}, {Text: joinVerbs(s.text), Weight: 1},
			})
			if name == "configuration" {
				m.keys = append(m.keys, configurationKeys(body, s.link)...)
			}
		}
	}
	m.index = textsearch.New(documents, manualSynonyms...)
	return m, err
})

// configurationKeys are the rows of a section's table of keys.
func configurationKeys(section, link string) (keys []searchItem) {
	if !has(section, `<th scope="col">key</th>`) {
		return nil
	}
	for _, key := range manualKey.FindAllStringSubmatch(section, -1) {
		cells := strings.Split(strings.TrimSpace(stripMarkup(key[2])), "\n")
		keys = append(keys, searchItem{Title: stripMarkup(key[1]), Link: link, Facts: []fact{{"", cells[len(cells)-1]}}})
	}
	return keys
}

// search returns the matching sections, best first.
func (m manualEntries) search(q query) (things []searchItem) {
	text := joinVerbs(strings.Join(q, " "))
	hits := slices.DeleteFunc(m.index.Search(text), func(h textsearch.Hit) bool {
		return h.Coverage < minCoverage || !m.sections[h.Doc].hasIdentifiers(q)
	})
	if len(hits) == 0 {
		return m.containing(q)
	}
	score := func(h textsearch.Hit) float64 { return h.Score * m.sections[h.Doc].weight }
	slices.SortStableFunc(hits, func(a, b textsearch.Hit) int { return cmp.Compare(score(b), score(a)) })
	words := slices.DeleteFunc(slices.Concat(q, textsearch.Terms(text)), func(w string) bool { return len(textsearch.Terms(w)) == 0 })
	for _, h := range hits {
		s := m.sections[h.Doc]
		around := ""
		if i := slices.IndexFunc(words, func(w string) bool { return has(s.text, w) }); i >= 0 {
			around = words[i]
		}
		things = append(things, searchItem{Title: s.title, Link: s.link, Facts: []fact{{"", excerpt(s.text, around)}}})
	}
	return things
}

// identifier matches a key like api_name or an address like 10.0.0.5, whose parts mean nothing separately.
var identifier = regexp.MustCompile(`^(\w+_\w+|[0-9a-f]+([-:.][0-9a-f]+){2,})$`)

func (s manualSection) hasIdentifiers(q query) bool {
	return !slices.ContainsFunc(q, func(w string) bool { return identifier.MatchString(w) && !has(s.title, w) && !has(s.text, w) })
}

// containing finds what the index cannot: parts of words, and stop words such as the flag --until.
func (m manualEntries) containing(q query) []searchItem {
	things := make([]searchItem, len(m.sections))
	for i, s := range m.sections {
		things[i] = searchItem{Title: s.title, Link: s.link, Facts: []fact{{"", s.text}}}
	}
	return q.filter(things)
}

package web

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pollux-ha/pollux/console"
)

const (
	maxQuery = 200 // characters
	// The number of hits shown per kind: among other kinds, and when the search is limited to that kind.
	hitsShown, hitsPerKindPage = 6, 200
	// excerptAround is the context on each side of a match, in bytes.
	excerptAround = 70
)

// searchItem is something that the search can find.
type searchItem struct {
	Title string
	Link  string       // empty if it has no page
	At    time.Time    // of an event
	State string       // of a guest or a member
	Facts []fact       // further searchable text; in a hit, the facts that matched
	Also  []searchItem // its targets, if there are several
	More  int          // targets not in Also
	rank  int          // 0: the title equals the query; 1: it has all the words; 2: other
}

// factMAC is the name of MAC address facts, which match in any notation.
const factMAC = "MAC address"

// query holds the lowercase words that must all match.
type query []string

func parseQuery(text string) (q query) {
	for w := range strings.FieldsSeq(strings.ToLower(text)) {
		if w = strings.Trim(w, "\"'`“”„‘’,;"); w != "" { // punctuation pasted from a mail or a ticket
			q = append(q, w)
		}
	}
	return q
}

// index returns the position of word in lowercase text, or -1. Words of one or two bytes match only whole words, or the
// host "a" would match everything.
func index(text, word string) int {
	if len(word) > 2 {
		return strings.Index(text, word)
	}
	inWord := func(r rune, _ int) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for from := 0; ; {
		i := strings.Index(text[from:], word)
		if i < 0 {
			return -1
		}
		if i += from; !inWord(utf8.DecodeLastRuneInString(text[:i])) && !inWord(utf8.DecodeRuneInString(text[i+len(word):])) {
			return i
		}
		from = i + 1
	}
}

func has(text, word string) bool { return index(strings.ToLower(text), word) >= 0 }

var (
	// partOfMAC is two bytes of an address or more, as Linux, Windows or a switch writes them.
	partOfMAC = regexp.MustCompile(`^[0-9a-f]{2}([-:.]?[0-9a-f]{2})+$`)
	bareMAC   = strings.NewReplacer(":", "", "-", "", ".", "")
)

func (f fact) has(word string) bool {
	if f.Name == factMAC {
		return partOfMAC.MatchString(word) && strings.Contains(bareMAC.Replace(strings.ToLower(f.Text)), bareMAC.Replace(word))
	}
	return has(f.Text, word)
}

// match reports whether an item has all the words, and returns it as a hit.
func (q query) match(t searchItem) (searchItem, bool) {
	facts := t.Facts
	t.Facts, t.rank = nil, b2i(!strings.EqualFold(t.Title, strings.Join(q, " ")))
	shown := map[int]bool{}
	for _, w := range q {
		if has(t.Title, w) {
			continue
		}
		i := slices.IndexFunc(facts, func(f fact) bool { return f.has(w) })
		if i < 0 {
			return t, false
		}
		if t.rank = 2; !shown[i] {
			shown[i], t.Facts = true, append(t.Facts, fact{facts[i].Name, excerpt(facts[i].Text, w)})
		}
	}
	if len(t.Facts) == 0 && len(facts) > 0 && facts[0].Text != "" { // the first fact describes the item
		t.Facts = []fact{{facts[0].Name, excerpt(facts[0].Text, "")}}
	}
	return t, true
}

// excerpt returns the whole words around word in text.
func excerpt(text, word string) string {
	all := strings.Fields(text)
	if len(all) == 0 {
		return ""
	}
	at := max(0, slices.IndexFunc(all, func(w string) bool { return word != "" && has(w, word) }))
	from, to, budget := at, at+1, 2*excerptAround
	for ; from > 0 && budget > excerptAround; from-- {
		budget -= len(all[from-1]) + 1
	}
	for ; to < len(all) && budget > 0; to++ {
		budget -= len(all[to]) + 1
	}
	return strings.Repeat("… ", b2i(from > 0)) + strings.Join(all[from:to], " ") + strings.Repeat(" …", b2i(to < len(all)))
}

// filter returns the matching items, best first.
func (q query) filter(things []searchItem) (hits []searchItem) {
	for _, t := range things {
		if hit, is := q.match(t); is {
			hits = append(hits, hit)
		}
	}
	slices.SortStableFunc(hits, func(a, b searchItem) int { return cmp.Compare(a.rank, b.rank) })
	return hits
}

// resultGroup holds the hits of one kind.
type resultGroup struct {
	ID, Title string
	Hits      []searchItem
	More      int
	All       string // URL of the page with more of them; empty on that page
	Remark    string // what was not searched
}

// viewSearch searches everything that the API returns to the user. It omits what the user may not read.
func viewSearch(v *pageRequest) (*view, error) {
	asked, only := strings.TrimSpace(v.URL.Query().Get("q")), v.URL.Query().Get("in")
	if utf8.RuneCountInString(asked) > maxQuery {
		return nil, console.Errorf(console.CodeInvalid, "A search is limited to %d characters. Use fewer words.", maxQuery)
	}
	s := &search{pageRequest: v, query: parseQuery(asked)}
	if len(s.query) == 0 {
		return &view{Heading: "Search the cluster and the manual", Lead: "Use the field at the top to find guests by name, address, tag or note, as well as members, alarms, actions, settings, events and sections of the manual."}, nil
	}
	var all []resultGroup
	total, most, whole := 0, hitsShown, true
	if only != "" {
		most = hitsPerKindPage
	}
	for _, k := range searchSources {
		if only != "" && only != k.id {
			continue
		}
		s.remark = ""
		hits, err := k.find(s)
		if err != nil && asError(err).Code == console.CodeForbidden {
			continue
		}
		f := resultGroup{ID: k.id, Title: k.title, Hits: hits[:min(len(hits), most)], More: max(0, len(hits)-most), Remark: s.remark}
		if err != nil {
			f.Remark, whole = "Not searched: "+errorSentence(asError(err)), false
		}
		if only == "" {
			f.All = "/search?" + url.Values{"q": {asked}, "in": {k.id}}.Encode()
		}
		if total += len(hits); len(hits) > 0 || f.Remark != "" {
			all = append(all, f)
		}
	}
	o := &view{Heading: count(total, "result", "results") + " for “" + asked + "”", Body: all}
	if total == 0 {
		o.Heading, o.Lead = "No results for “"+asked+"”", "Try fewer words or part of a name. A guest's IP address is found once the guest has used it."
	}
	if !whole {
		o.Tone = toneWarning
	}
	return o, nil
}

package textfmt

import (
	"encoding/csv"
	"encoding/json"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

func TestTextEscapesWhatActs(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "",
		"ehr":                       "ehr",
		"C:\\new":                   "C:\\new",
		"a\nb\r\tc":                 `a\nb\r\tc`,
		"\x1b[2J\x1b]0;title\a":     `\x1b[2J\x1b]0;title\x07`,
		"\u009b2J\x7f":              `\u009b2J\x7f`,
		"ab\u202etxt.exe":           `ab\u202etxt.exe`,
		"a\u200bb\u2060\ufeff":      `a\u200bb\u2060\ufeff`,
		"e\u200dhr e\u200chr":       `e\u200dhr e\u200chr`,
		"\u3164\u115f":              `\u3164\u115f`,
		"line\u2028end\u0085":       `line\u2028end\u0085`,
		"bad \xff\xc3":              `bad \xff\xc3`,
		"hidden\U000e0041":          `hidden\U000e0041`,
		"❤\ufe0f\ufe0f":             "❤\ufe0f" + `\ufe0f`,
		"x\ufe0f":                   `x\ufe0f`,
		"\n\u0301":                  `\n\u0301`,
		"\u0301a":                   `\u0301a`,
		"a\u00ad":                   `a\u00ad`,
		"🏽\u200d":                   `🏽\u200d`,
		"🏽\u200d\xff":               `🏽\u200d\xff`,
		"\u2066a\u2069\u200f\u061c": `\u2066a\u2069\u200f\u061c`,
	} {
		if got := Text(text); got != want {
			t.Errorf("Text(%+q) = %+q, want %+q", text, got, want)
		}
	}
	zalgo := "a" + strings.Repeat("\u0301", 20)
	if got, want := Text(zalgo), "a"+strings.Repeat("\u0301", maxMarks)+strings.Repeat(`\u0301`, 20-maxMarks); got != want {
		t.Errorf("Text(%+q) = %+q", zalgo, got)
	}
}

// Names of people and places are written as their owners write them.
func TestTextKeepsNames(t *testing.T) {
	for _, name := range []string{
		"Jürgen Groß", "Nguyễn Thị Ánh", "Łukasz Żółć", "Αθηνά", "Сергей Ёлкин", "山田　太郎", "渡邉", "辻\U000e0100", "김민준", "משה כהן", "עִבְרִית",
		"محمد", "مُحَمَّد", "می\u200cخواهم", "نیم\u200cفاصله", "राजेश क्षत्रिय", "ශ්\u200dරී ලංකා", "പാര്\u200dവ്വതി", "သန်းရွှေ", "សុខា", "བསྟན་འཛིན", "ᠮᠣᠩᠭᠣᠯ", "n\u00b0\u00a05",
		"👩🏽\u200d⚕️ Station 3", "👨\u200d👩\u200d👧\u200d👦", "❤️", "🏳️\u200d🌈", "🇨🇭", "“quoted” – and…", "O’Brien", "50 µs ≤ 1 ms ✓",
	} {
		if got := Text(name); got != name {
			t.Errorf("Text(%q) = %q (%+q)", name, got, got)
		}
	}
}

func TestShort(t *testing.T) {
	for _, c := range []struct {
		text  string
		limit int
		want  string
	}{
		{"abcdef", 6, "abcdef"}, {"abcdefg", 6, "abc…"}, {"abc\x1bdef", 9, "abc…"}, {"abc\x1bdef", 10, `abc\x1bdef`}, {"ääää", 7, "ää…"}, {"ääää", 8, "ääää"}, {"abcdef", 3, "…"},
	} {
		if got := Short(c.text, c.limit); got != c.want {
			t.Errorf("Short(%q, %d) = %q, want %q", c.text, c.limit, got, c.want)
		}
	}
}

func TestLinesAreIndented(t *testing.T) {
	if got, want := Lines("refused\r\npollux: done\x1b[A\n"), "refused\n  pollux: done\\x1b[A"; got != want {
		t.Errorf("Lines: %q, want %q", got, want)
	}
}

func TestWholeRunes(t *testing.T) {
	for text, want := range map[string]string{"": "", "ab": "ab", "aé": "aé", "a\xc3": "a", "\xe2\x82": "", "\xf0\x9f\x98": "", "😀": "😀", "a\x82\x82\x82\x82": "a\x82\x82\x82\x82"} {
		if got := string(WholeRunes([]byte(text))); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func TestShellIsReadable(t *testing.T) {
	for _, c := range []struct {
		words []string
		want  string
	}{
		{[]string{"pollux", "guest", "start", "ehr", "--host", "a"}, "pollux guest start ehr --host a"},
		{[]string{"ip", "link", "add", "lan;reboot #", "type", "bridge"}, "ip link add 'lan;reboot #' type bridge"},
		{[]string{"/srv/Röntgen/it's here.xml"}, `'/srv/Röntgen/it'\''s here.xml'`},
		{[]string{"/srv/Röntgen"}, "/srv/Röntgen"},
		{[]string{"LD_PRELOAD=x", "a=b", "=ls", ""}, `'LD_PRELOAD=x' a=b '=ls' ''`},
		{[]string{"a\nreboot", "!!\x1b"}, `$'a\nreboot' $'\041\041\033'`},
	} {
		if got := Shell(c.words...); got != c.want {
			t.Errorf("Shell(%q) = %s, want %s", c.words, got, c.want)
		}
	}
}

func TestCSVHasNoFormulas(t *testing.T) {
	if got, want := CSV("a", "", "-5", "+2.5", "=1+1", " @x", "-1+cmd|' /C calc'!A0", "x;=1", "say \"hi\"", "a\nb"),
		`a,,-5,+2.5,'=1+1,' @x,"'-1+cmd|' /C calc'!A0","x;'=1","say ""hi""",a\nb`; got != want {
		t.Errorf("CSV:\n%s, want\n%s", got, want)
	}
}

func TestCSVHasNoFormulasAtOtherSeparators(t *testing.T) {
	for _, separator := range ";|\t" {
		for _, formula := range []string{"=2*3", " +A1", `"@A1`, "-2+A1", "＝A1"} {
			line := CSV("1", strings.Repeat(string(separator)+formula, 2), formula)
			for cell := range strings.SplitSeq(line, string(separator)) {
				if strings.IndexAny(strings.TrimLeft(cell, ` "`), "=+-@＝") == 0 {
					t.Errorf("%s has the cell %s", line, cell)
				}
			}
		}
	}
}

// Show has every text plain, and gives the truth back.
func TestShow(t *testing.T) {
	type word string
	type inner struct{ Name word }
	type outer struct {
		inner
		Time   time.Time
		List   []inner
		Any    map[string]any
		Next   *outer
		Bytes  []byte
		Fixed  [1]string
		hidden string
	}
	const bad, good = "a\nb", `a\nb`
	made := func(s string) outer {
		return outer{
			inner: inner{word(s)}, Time: time.Unix(1, 2), List: []inner{{word(s)}}, Any: map[string]any{s: []any{s, 1, nil, map[string]any{"k": s}}},
			Next: &outer{Fixed: [1]string{s}}, Bytes: []byte(bad), Fixed: [1]string{s}, hidden: bad,
		}
	}
	one := func(s string) any { v := made(s); return &v }
	several := func(s string) any { return []outer{made(s), made(s)} }
	named := func(s string) any { return map[string]outer{s: made(s)} }
	noValue := func(string) any { return (*outer)(nil) }
	nothing := func(string) any { return nil }
	for _, of := range []func(string) any{one, several, named, noValue, nothing} {
		v, shown := of(bad), ""
		Show(v, func() { shown = mustJSON(t, v) })
		if want := mustJSON(t, of(good)); shown != want {
			t.Errorf("%T is shown as %s, want %s", v, shown, want)
		}
		if now, truth := mustJSON(t, v), mustJSON(t, of(bad)); now != truth {
			t.Errorf("%T is %s afterwards, and was %s", v, now, truth)
		}
	}
}

func mustJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// texts are what seeds the fuzzers.
var texts = []string{
	"", "ehr", "lan;reboot #", "a\nb", "$(reboot)`id`", `it's "so" \n \`, "\x1b[2J", "=1+1", "\u202eabc", "می\u200cخواهم", "👩🏽\u200d⚕️", "a\xffb", "-5", "!x", "*?[a]{1,2}~", "e\u0301\u0301",
	"\u200d", "🏽\u200d", "ه\u200d", "\U000e0001", "a\u200c\u0644", "\t x ", "＝1", "\u009b", "\"", "1\ufe0f\u20e3", "\\u202e", "a\u3164\u0301",
}

func FuzzText(f *testing.F) {
	for _, s := range texts {
		f.Add(s, 10)
	}
	f.Fuzz(func(t *testing.T, s string, limit int) {
		plain := Text(s)
		if !utf8.ValidString(plain) || strings.ContainsFunc(plain, func(r rune) bool {
			return unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control) || unicode.Is(unicode.Cf, r) && r != joiner && r != nonJoiner
		}) {
			t.Errorf("Text(%+q) = %+q", s, plain)
		}
		if again := Text(plain); again != plain {
			t.Errorf("Text(%+q) = %+q, and that becomes %+q", s, plain, again)
		}
		limit = 3 + max(0, limit)%100
		short := Short(s, limit)
		if len(short) > limit || short != plain && (len(plain) <= limit || !strings.HasPrefix(plain, strings.TrimSuffix(short, ellipsis))) {
			t.Errorf("Short(%+q, %d) = %+q", s, limit, short)
		}
		for i, l := range strings.Split(Lines(s), "\n") {
			if i > 0 && !strings.HasPrefix(l, "  ") || Text(l) != l {
				t.Errorf("Lines(%+q) has the line %+q", s, l)
			}
		}
	})
}

// A shell passes on each word as it was.
func FuzzShell(f *testing.F) {
	for i, s := range texts {
		f.Add(s, texts[len(texts)-1-i])
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if strings.Contains(a+b, "\x00") || len(a)+len(b) > 10000 {
			return
		}
		line := Shell("printf", `%s\0`, a, b)
		if Text(line) != line {
			t.Errorf("Shell: %+q", line)
		}
		shells := []string{"bash"}
		if Text(a) == a && Text(b) == b {
			shells = append(shells, "sh")
		}
		for _, sh := range shells {
			out, err := exec.Command(sh, "-c", line).Output()
			if err != nil || string(out) != a+"\x00"+b+"\x00" {
				t.Errorf("%s understands %s as %q, %v", sh, line, out, err)
			}
		}
	})
}

func FuzzDocuments(f *testing.F) {
	// CSV may put an apostrophe wherever a spreadsheet could begin a cell.
	guard := regexp.MustCompile(`(^|[;|])'`)
	unguarded := func(s string) string { return guard.ReplaceAllString(s, "$1") }
	f.Add(";+")
	for _, s := range texts {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		s = strings.ToValidUTF8(s, "?")
		document := JSON(mustJSON(t, map[string]string{s: s}))
		var back map[string]string
		if err := json.Unmarshal([]byte(document), &back); err != nil || back[s] != s || Text(document) != document {
			t.Errorf("JSON: %+q is %+q, %v", document, back, err)
		}
		record, err := csv.NewReader(strings.NewReader(CSV("a", s, "b"))).Read()
		if err != nil || !slices.Equal([]string{record[0], unguarded(record[1]), record[2]}, []string{"a", unguarded(Text(s)), "b"}) {
			t.Errorf("CSV(%+q) is read as %+q, %v", s, record, err)
		}
	})
}

func TestSome(t *testing.T) {
	for names, want := range map[string]string{"": "", "a": "a", "a b": "a, b", "a b c": "a, b, c", "a b c d": "a, b and 2 more"} {
		if got := Some(strings.Fields(names), 2); got != want {
			t.Errorf("%q: %q, want %q", names, got, want)
		}
	}
}

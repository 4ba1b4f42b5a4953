package manual

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Messages are quoted as pollux prints them, so that users can find them: `> text`, with … for what varies.
func TestMessagesMatchTheSource(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "docs/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	texts := literals(t)
	quotes := 0
	for _, l := range prose(string(b)) {
		quote, ok := strings.CutPrefix(l, "> ")
		if !ok {
			continue
		}
		quotes++
		for _, part := range joints.Split(quote, -1) {
			if part = strings.Trim(part, " ()`:;."); len(part) > 3 && !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, part) }) {
				t.Errorf("docs/troubleshooting.md quotes %q, and the source has no text %q: quote the current message", quote, part)
			}
		}
	}
	if quotes < 30 {
		t.Errorf("only %d messages were found", quotes)
	}
}

// joints are where the parts of a message meet: values, and a text and its remedy.
var joints = regexp.MustCompile("…|: |; ")

// The troubleshooting page has every alarm of the cluster's status: the longest fixed part of its text, or the
// beginning of that.
func TestAlarmsAreExplained(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "docs/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	page := strings.Join(strings.Fields(string(b)), " ")
	found := 0
	for name, text := range files(t, ".go") {
		if filepath.Dir(name) != "cluster/alarms/alarmrules" || strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) != 3 || !isRaise(call.Fun) {
				return true
			}
			for _, text := range textsIn(call.Args[1]) {
				found++
				fixed := ""
				for _, part := range verb.Split(text, -1) {
					if part = strings.TrimSpace(part); len(part) > len(fixed) {
						fixed = part
					}
				}
				if !strings.Contains(page, fixed[:min(len(fixed), 25)]) {
					t.Errorf("docs/troubleshooting.md does not explain the alarm %q of %s", text, name)
				}
			}
			return true
		})
	}
	if found < 25 {
		t.Errorf("only %d alarms were found", found)
	}
}

// Each alarm code leads to an entry on the troubleshooting page.
func TestAlarmsHaveAnEntry(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "docs/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	there := headings(string(b))
	manuals := alarms.Manuals()
	for _, code := range constants(t, "cluster/alarms/codes.go", "GuestDown") {
		if manuals[code] == "" {
			t.Errorf("the alarm %s has no severity and no entry in the manual", code)
		}
	}
	for code, manual := range manuals {
		page, anchor, _ := strings.Cut(manual, "#")
		if page != "troubleshooting.md" || !slices.Contains(there, anchor) {
			t.Errorf("the alarm %s leads to %s, which is not there", code, manual)
		}
	}
}

var verb = regexp.MustCompile(`%[-+.\[\]0-9]*[a-z]`)

// isRaise reports whether e is the function that creates an alarm.
func isRaise(e ast.Expr) bool {
	i, ok := e.(*ast.Ident)
	return ok && i.Name == "raise"
}

// textsIn is the first text of a sentence, where there is one.
func textsIn(e ast.Expr) (texts []string) {
	ast.Inspect(e, func(n ast.Node) bool {
		if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING && len(texts) == 0 {
			if text, err := strconv.Unquote(l.Value); err == nil {
				texts = append(texts, text)
			}
		}
		return true
	})
	return texts
}

// literals are all texts in the product's source.
func literals(t *testing.T) (all []string) {
	t.Helper()
	for name, text := range files(t, ".go") {
		if strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "tests") {
			continue
		}
		var s scanner.Scanner
		set := token.NewFileSet()
		s.Init(set.AddFile(name, -1, len(text)), []byte(text), nil, 0)
		for kind := token.ILLEGAL; kind != token.EOF; {
			var literal string
			if _, kind, literal = s.Scan(); kind == token.STRING {
				if value, err := strconv.Unquote(literal); err == nil && strings.Contains(value, " ") {
					all = append(all, value)
				}
			}
		}
	}
	return all
}

// Every value that scripts match on is in the manual.
func TestStableValuesAreExplained(t *testing.T) {
	for _, c := range []struct{ page, source, one string }{
		{"docs/readiness.md", "cluster/health/health.go", "Protected"},
		{"docs/readiness.md", "cluster/health/health.go", "NoMajority"},
		{"docs/fencing.md", "cluster/hostinfo/fencing.go", "FenceWaiting"},
		{"docs/events.md", "audit/event.go", "Takeover"},
	} {
		b, err := os.ReadFile(filepath.Join(root, c.page))
		if err != nil {
			t.Fatal(err)
		}
		stableValues := constants(t, c.source, c.one)
		if len(stableValues) < 5 {
			t.Errorf("only %q stand beside %s in %s", stableValues, c.one, c.source)
		}
		for _, w := range stableValues {
			if !strings.Contains(string(b), "`"+w+"`") && !strings.Contains(string(b), "\n| "+w+" |") {
				t.Errorf("%s does not explain %q of %s", c.page, w, c.source)
			}
		}
	}
}

var (
	identifier = regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)+$`)
	// foreign lists names from other software that the source does not use.
	foreign = []string{"allow_smaller_maxphyaddr", "io_uring", "module_defaults"}
)

// Keys of JSON documents and configurations, and whatever else is written like them, are in the source.
func TestIdentifiersExist(t *testing.T) {
	source := map[string]bool{}
	for name, text := range files(t, ".go", ".c", ".h", ".S", ".py", ".yml") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		for _, w := range strings.FieldsFunc(text, func(r rune) bool {
			return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
		}) {
			if strings.Contains(w, "_") {
				source[w] = true
			}
		}
	}
	found := 0
	for name, text := range files(t, ".md") {
		for _, l := range prose(text) {
			for _, m := range span.FindAllStringSubmatch(l, -1) {
				if !identifier.MatchString(m[1]) || slices.Contains(foreign, m[1]) {
					continue
				}
				if found++; !source[m[1]] {
					t.Errorf("%s: the source has no %s", name, m[1])
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d were found", found)
	}
}

// constants are the texts of the group of constants in which one of that name stands.
func constants(t *testing.T, source, one string) (stableValues []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, source), nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range file.Decls {
		group, ok := d.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		found := false
		var texts []string
		for _, s := range group.Specs {
			v := s.(*ast.ValueSpec)
			found = found || v.Names[0].Name == one
			for _, value := range v.Values {
				if l, ok := value.(*ast.BasicLit); ok && l.Kind == token.STRING {
					text, _ := strconv.Unquote(l.Value)
					texts = append(texts, text)
				}
			}
		}
		if found {
			stableValues = append(stableValues, texts...)
		}
	}
	return stableValues
}

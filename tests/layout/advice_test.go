package layout

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Messages suggest commands for root to run. A value in such a command is quoted for the shell by textfmt.Shell, and
// the command itself is in backquotes, so that users and this test can see where it ends.
func TestAdviceIsQuoted(t *testing.T) {
	if found := adviceIn(t, "../.."); len(found) > 0 {
		t.Errorf("%d commands in messages have a value that a shell may take for something else:\n%s", len(found), strings.Join(found, "\n"))
	}
}

func TestAdviceIsFound(t *testing.T) {
	for source, bad := range map[string]bool{
		"f(\"run `ip link set %s up`\", x)":                                   true,
		"f(\"run `ip link set %s mtu %d`\", textfmt.Shell(x), n)":             false,
		"f(\"%s: run `ip link set %[2]s up`\", x, textfmt.Shell(x))":          false,
		"f(\"run pollux guest start %s\", textfmt.Shell(x))":                  true,
		"f(\"run `pollux guest start \" + x + \"`\")":                         true,
		"f(\"run `pollux guest start \" + textfmt.Shell(x) + \"`\", y)":       false,
		"f(\"100%% of `chmod 600 %v`, %s\", textfmt.Shell(x), y)":             false,
		"f(\"`pollux host` or `pollux witness`: %s\", x)":                     false,
		"f(\"the daemon (systemctl restart %s) of %s\", textfmt.Shell(x), y)": true,
	} {
		if found := adviceOf(t, "x.go", "package x\nfunc g() { "+source+" }"); len(found) > 0 != bad {
			t.Errorf("%s: %v", source, found)
		}
	}
}

func adviceIn(t *testing.T, root string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && (path == filepath.Join(root, "tests") || path != root && strings.HasPrefix(e.Name(), ".") || e.Name() == "testdata" || e.Name() == "demo") {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
			found = append(found, adviceOf(t, path, nil)...)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// advised finds the begin of a command that messages propose.
var advised = regexp.MustCompile("(^|[^a-z./-])(pollux [a-z]+ |ip (link|tuntap|addr) |bridge vlan |systemctl |chmod |chown |modprobe |iptables |virsh |echo )")

func adviceOf(t *testing.T, path string, source any) (found []string) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		complain := func(why string, text string) {
			found = append(found, fmt.Sprintf("%s: %s: %s", files.Position(n.Pos()), why, text))
		}
		switch n := n.(type) {
		case *ast.CallExpr:
			for i, a := range n.Args {
				text, ok := literal(a)
				if !ok {
					continue
				}
				for _, v := range verbs(text) {
					begin := strings.LastIndex(text[:v.at], "`")
					inside := strings.Count(text[:v.at], "`")%2 == 1
					switch span := text[begin+1 : v.at]; {
					case !advised.MatchString(span) || v.letter == 'd':
					case !inside:
						if m := advised.FindStringIndex(span); !strings.ContainsAny(span[m[0]+1:], ":;,)") {
							complain("put the command in backquotes", text)
						}
					case i+1+v.arg >= len(n.Args) || !shelled(n.Args[i+1+v.arg]):
						complain("give textfmt.Shell of the value", text)
					}
				}
			}
		case *ast.BinaryExpr:
			// "… `command " + value: the literal before the value is the right end of the left side.
			left := n.X
			if b, ok := left.(*ast.BinaryExpr); ok {
				left = b.Y
			}
			text, ok := literal(left)
			if _, constant := literal(n.Y); !ok || constant || n.Op != token.ADD {
				return true
			}
			if span := text[strings.LastIndex(text, "`")+1:]; advised.MatchString(span) && strings.Count(text, "`")%2 == 1 && !shelled(n.Y) {
				complain("give textfmt.Shell of the value", text)
			}
		}
		return true
	})
	return slices.Compact(found)
}

func literal(e ast.Expr) (string, bool) {
	l, ok := e.(*ast.BasicLit)
	if !ok || l.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(l.Value)
	return text, err == nil
}

func shelled(e ast.Expr) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	p, ok := f.X.(*ast.Ident)
	return ok && p.Name == "textfmt" && f.Sel.Name == "Shell"
}

// verb is a place of a format where a value goes.
type verb struct {
	at, arg int
	letter  byte
}

var verbSyntax = regexp.MustCompile(`%[-+# 0]*[0-9.]*(?:\[([0-9]+)\])?([a-zA-Z%])`)

func verbs(format string) (all []verb) {
	next := 0
	for _, m := range verbSyntax.FindAllStringSubmatchIndex(format, -1) {
		letter := format[m[4]]
		if letter == '%' {
			continue
		}
		if m[2] >= 0 {
			n, _ := strconv.Atoi(format[m[2]:m[3]])
			next = n - 1
		}
		all = append(all, verb{m[0], next, letter})
		next++
	}
	return all
}

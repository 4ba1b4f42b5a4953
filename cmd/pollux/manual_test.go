package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// shown is a command that a page or a message shows.
type shown struct {
	where string
	words []string
	// whole is true if it is meant to be typed as it stands. Others may omit arguments, and have NAME in place of a
	// name.
	whole bool
}

// Each command that the manual shows is one, with its arguments and options; so is what messages advise.
func TestShownCommandsExist(t *testing.T) {
	commands := append(commandsOfPages(t), commandsOfMessages(t)...)
	for _, s := range commands {
		if err := s.check(); err != nil {
			t.Errorf("%s: `%s`: %v", s.where, strings.Join(s.words, " "), err)
		}
	}
	if len(commands) < 300 {
		t.Errorf("only %d commands were found", len(commands))
	}
}

func TestExitCodesAreExplained(t *testing.T) {
	needSource(t)
	page, err := os.ReadFile(root + "/docs/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	for code := exitDone; code <= exitMemberProblem; code++ {
		if !strings.Contains(string(page), fmt.Sprintf("\n| %d | ", code)) || !strings.Contains(exitCodesHelp, fmt.Sprintf("\n%4d  ", code)) {
			t.Errorf("exit code %d is not in docs/commands.md and `pollux help`", code)
		}
	}
}

// An option that a sentence names alone is one of some command.
func TestNamedOptionsExist(t *testing.T) {
	options, found := map[string]bool{}, 0
	for _, c := range leaves((&app{}).rootCommand()) {
		c.LocalFlags() // brings those of the commands above
		c.Flags().VisitAll(func(f *pflag.Flag) { options[f.Name] = true })
	}
	walk(t, ".md", func(path, text string) {
		for _, m := range span.FindAllStringSubmatch(text, -1) {
			if name, ok := strings.CutPrefix(m[1], "--"); ok {
				name = strings.FieldsFunc(name, func(r rune) bool { return r == ' ' || r == '=' })[0]
				if found++; !options[name] {
					t.Errorf("%s: no command has the option --%s", path, name)
				}
			}
		}
	})
	if found < 50 {
		t.Errorf("only %d options were found", found)
	}
}

// The manual has each command that people are to use.
func TestEveryCommandIsShown(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range commandsOfPages(t) {
		if c, _, err := (&app{}).rootCommand().Find(s.words); err == nil {
			seen[c.CommandPath()] = true
		}
	}
	for _, c := range leaves((&app{}).rootCommand()) {
		if c.IsAvailableCommand() && !seen[c.CommandPath()] {
			t.Errorf("docs/commands.md does not show `%s`", c.CommandPath())
		}
	}
}

func TestWrongCommandsAreFound(t *testing.T) {
	for line, good := range map[string]bool{
		"pollux guest start ehr": true, "pollux guest start": false, "pollux guest begin ehr": false, "pollux begin": false,
		"pollux guest start ehr --hots b": false, "pollux guest stop ehr --timeout soon": false, "pollux events -f --guest ehr": true,
		"pollux fault report DIMM_A1 --errors $COUNT": true, "pollux disk import a.qcow2 b c": false,
	} {
		if err := (shown{words: shellWords(line)[0][1:], whole: true}).check(); (err == nil) != good {
			t.Errorf("`%s`: %v", line, err)
		}
	}
	for line, good := range map[string]bool{"pollux guest start": true, "pollux guest begin": false, "pollux guest stop NAME --timeout TIME": true, "pollux guest stop --soon": false} {
		if err := (shown{words: shellWords(line)[0][1:]}).check(); (err == nil) != good {
			t.Errorf("`%s`: %v", line, err)
		}
	}
}

// Commands that ask the daemon are carried out as the manual shows them, against one that answers anything: so their options' values are tried.
func TestShownCommandsRun(t *testing.T) {
	d := newLiar(t)
	commands := commandsOfPages(t)
	password, err := filepath.Abs("testdata/password")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	ran := map[string]bool{}
	for _, s := range commands {
		c, _, err := (&app{}).rootCommand().Find(s.words)
		if err != nil || !s.whole {
			continue
		}
		path := commandKey(c)
		if _, asks := commandLines[path]; !asks || slices.Contains(s.words, "--api") { // an example's address must not be contacted
			continue
		}
		if slices.Contains(s.words, "--archive") { // it asks no daemon then; tests/e2e has a cluster make one
			continue
		}
		words := slices.DeleteFunc(slices.Clone(s.words), func(w string) bool { return w == "--watch" || w == "-f" }) // they would not end
		if path == "guest create" && !slices.Contains(words, "--hosts") {                                             // the cluster here has no two hosts to choose
			words = append(words, "--hosts", "a,b")
		}
		if slices.Contains(words, "--password") || path == "user password" { // there is no user to type it
			words = append(slices.DeleteFunc(words, func(w string) bool { return w == "--password" }), "--password-file", password)
		}
		if i := slices.Index(words, "--password-file"); i >= 0 && i+1 < len(words) && words[i+1] == "-" {
			words[i+1] = password
		}
		d.turn(1, false)
		d.command(t, words)
		ran[path] = true
	}
	if len(ran) < 12 {
		t.Errorf("only these were shown: %v", ran)
	}
}

// Commands on files need no daemon: they are carried out as well, on files of the same names below a directory.
func TestShownCommandsRunOnFiles(t *testing.T) {
	dir := t.TempDir()
	image := make([]byte, 1<<20)
	machine := `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1"><References><File id="f" href="ehr.img"/></References>
<DiskSection><Disk diskId="d" fileRef="f" capacity="1048576"/></DiskSection><VirtualSystem id="ehr"><VirtualHardwareSection>
<Item><ResourceType>3</ResourceType><VirtualQuantity>2</VirtualQuantity></Item>
<Item><AllocationUnits>byte * 2^20</AllocationUnits><ResourceType>4</ResourceType><VirtualQuantity>512</VirtualQuantity></Item>
<Item><InstanceID>1</InstanceID><ResourceType>6</ResourceType></Item>
<Item><HostResource>ovf:/disk/d</HostResource><InstanceID>2</InstanceID><Parent>1</Parent><ResourceType>17</ResourceType></Item>
<Item><Connection>VM Network</Connection><ResourceType>10</ResourceType></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>`
	var ova bytes.Buffer
	w := tar.NewWriter(&ova)
	for _, f := range []struct {
		name string
		data []byte
	}{{"ehr.ovf", []byte(machine)}, {"ehr.img", image}} {
		if err := w.WriteHeader(&tar.Header{Name: f.name, Mode: 0o644, Size: int64(len(f.data))}); err != nil {
			t.Fatal(err)
		}
		w.Write(f.data)
	}
	w.Close()
	for name, data := range map[string][]byte{"srv/ehr.qcow2": image, "srv/ehr.ova": ova.Bytes(), "backup/today/ehr-disk0.raw": image, "backup/2026-12/.keep": nil, "var/lib/pollux/guests/ehr/.keep": nil} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for range 23 {
		set := backupstoretest.Must(backupstore.Begin(backupstoretest.Must(fsproxy.OpenLocal(dir+"/backup/2026-12")), []string{"ehr-disk0", "ehr-vars"}))
		set.Pack(0)
		for disk := range 2 {
			backupstoretest.Check(errors.Join(set.Resize(disk, int64(len(image))), set.WriteAt(disk, []byte("data"), 0)))
			backupstoretest.Must(set.Finish(disk))
		}
		backupstoretest.Check(set.Close())
	}
	t.Setenv(socketVariable, filepath.Join(dir, "nobody"))
	ran := map[string]bool{}
	for _, s := range commandsOfPages(t) {
		line := strings.Join(s.words, " ")
		if !s.whole || ran[line] || !strings.HasPrefix(line, "disk import ") && !(strings.HasPrefix(line, "guest import ") && strings.HasSuffix(line, " --dry-run")) {
			continue
		}
		ran[line] = true
		words := slices.Clone(s.words)
		for i, word := range words {
			if strings.HasPrefix(word, "/") {
				words[i] = filepath.Join(dir, word)
			}
		}
		if words[0] == "disk" && !slices.Contains(words, "--force") { // another page's example may have the same target
			if err := os.Remove(words[3]); err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
		var out bytes.Buffer
		p := &app{}
		root := p.rootCommand()
		root.SetOut(&out)
		root.SetErr(&out)
		if code := p.execute(t.Context(), root, words); code != exitDone {
			t.Errorf("%s: `pollux %s`: exit code %d: %s", s.where, line, code, out.String())
		}
	}
	if len(ran) < 2 {
		t.Errorf("only these were shown: %v", ran)
	}
}

// placeholder stands for a value that the reader has to fill in, or that a message does.
var placeholder = regexp.MustCompile(`^[A-Z]+$|^\$|%|\x00`)

func (s shown) check() error {
	p := &app{}
	root := p.rootCommand()
	root.InitDefaultCompletionCmd()
	c, rest, err := root.Find(s.words)
	if err != nil {
		return err
	}
	// An option's value that is to be filled in is what it is without the option.
	for i, w := range rest {
		if f := c.Flag(strings.TrimLeft(w, "-")); strings.HasPrefix(w, "--") && f != nil && f.Value.Type() != "bool" && i+1 < len(rest) && placeholder.MatchString(rest[i+1]) {
			rest = slices.Clone(rest)
			rest[i+1] = f.DefValue
			if f.Value.Type() == "stringToString" {
				rest[i+1] = "NAME=VALUE"
			}
		}
	}
	if !s.whole { // an option may be named without its value
		if last := len(rest) - 1; last >= 0 && strings.HasPrefix(rest[last], "--") && !strings.Contains(rest[last], "=") {
			f := c.Flag(strings.TrimPrefix(rest[last], "--"))
			if f == nil {
				return fmt.Errorf("there is no %s", rest[last])
			}
			if f.NoOptDefVal == "" {
				rest = rest[:last]
			}
		}
	}
	if err := c.ParseFlags(rest); err != nil && err != pflag.ErrHelp {
		return err
	}
	arguments := c.Flags().Args()
	if !s.whole && len(arguments) == 0 {
		return nil
	}
	if err := c.ValidateArgs(arguments); err != nil {
		return err
	}
	if s.whole {
		return c.ValidateRequiredFlags()
	}
	return nil
}

var span = regexp.MustCompile("`([^`]+)`")

// commandsOfPages are those in all pages: a line of a block of code is meant to be typed, a word in a sentence names the command.
func commandsOfPages(t *testing.T) (all []shown) {
	t.Helper()
	walk(t, ".md", func(path, text string) {
		var line string
		fenced := false
		for l := range strings.SplitSeq(text, "\n") {
			switch {
			case strings.HasPrefix(l, synopsisLabel):
			case strings.HasPrefix(l, "```"):
				fenced = !fenced
			case fenced, strings.HasPrefix(l, "    "):
				line += strings.TrimSpace(l)
				if before, goesOn := strings.CutSuffix(line, `\`); goesOn {
					line = before
					continue
				}
				all = append(all, commandsOf(path, line, true)...)
				line = ""
			default:
				for _, m := range span.FindAllStringSubmatch(l, -1) {
					all = append(all, commandsOf(path, m[1], false)...)
				}
			}
		}
	})
	return all
}

// commandsOfMessages returns the commands that appear in backquotes in Pollux's own messages.
func commandsOfMessages(t *testing.T) (all []shown) {
	t.Helper()
	walk(t, ".go", func(path, text string) {
		if strings.HasSuffix(path, "_test.go") || !strings.Contains(text, "`pollux ") {
			return
		}
		var s scanner.Scanner
		set := token.NewFileSet()
		s.Init(set.AddFile(path, -1, len(text)), []byte(text), nil, 0)
		for {
			_, kind, literal := s.Scan()
			if kind == token.EOF {
				return
			}
			if value, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
				for _, m := range span.FindAllStringSubmatch(value, -1) {
					all = append(all, commandsOf(path, m[1], false)...)
				}
			}
		}
	})
	return all
}

// root is where the pages are, from here.
const root = "../.."

// needSource skips a test on an emulated host, which has only the test's own files.
func needSource(t *testing.T) {
	t.Helper()
	if _, err := os.Stat(root + "/docs"); err != nil {
		t.Skip("needs the source tree: ", err)
	}
}

func walk(t *testing.T, ending string, f func(path, text string)) {
	t.Helper()
	needSource(t)
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && path != root && strings.HasPrefix(e.Name(), ".") {
			return filepath.SkipDir
		}
		if e.IsDir() || !strings.HasSuffix(path, ending) {
			return nil
		}
		b, err := os.ReadFile(path)
		f(strings.TrimPrefix(path, root+"/"), string(b))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// substitution matches a command substitution within a command line.
var substitution = regexp.MustCompile(`\$\([^)]*\)`)

// commandsOf returns the pollux commands among the commands of a line.
func commandsOf(where, line string, whole bool) (all []shown) {
	// Text after a gap explains the command: in a drawing, or as a comment, which a shell may see as well.
	line, remark, _ := strings.Cut(line, "  ")
	remark = strings.TrimSpace(remark)
	drawn := remark != "" && !strings.HasPrefix(remark, "#")
	for _, words := range shellWords(substitution.ReplaceAllString(line, "$$X")) {
		if len(words) > 2 && words[0] == "ssh" {
			words = words[2:]
		}
		if len(words) > 0 && (words[0] == "exec" || words[0] == "sudo") {
			words = words[1:]
		}
		if len(words) < 2 || words[0] != "pollux" && !strings.HasSuffix(words[0], "/pollux") {
			continue
		}
		words = slices.DeleteFunc(words[1:], func(w string) bool { return strings.Contains(w, "…") })
		if len(words) > 0 && !placeholder.MatchString(words[0]) {
			all = append(all, shown{where, words, whole && !drawn})
		}
	}
	return all
}

// shellWords splits a line into commands, and each command into words, as a shell does. Redirections and comments are
// omitted.
func shellWords(line string) (commands [][]string) {
	var words []string
	var word strings.Builder
	inWord, redirected, quote := false, false, rune(0)
	end := func() {
		if inWord && !redirected {
			words = append(words, word.String())
		}
		if inWord {
			redirected = false
		}
		word.Reset()
		inWord = false
	}
	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '"' || r == '\'':
			quote, inWord = r, true
		case r == ' ':
			end()
		case r == '#' && !inWord:
			return append(commands, words)
		case r == '|' || r == ';' || r == '&':
			end()
			commands, words = append(commands, words), nil
		case r == '>' || r == '<':
			end()
			redirected = true
		default:
			word.WriteRune(r)
			inWord = true
		}
	}
	end()
	return append(commands, words)
}

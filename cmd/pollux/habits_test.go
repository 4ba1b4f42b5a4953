package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
)

// A user who types another tool's command, or mistypes a word, is shown the right command.
func TestWhatIsTypedByHabit(t *testing.T) {
	t.Setenv(socketVariable, filepath.Join(t.TempDir(), "nobody"))
	for typed, want := range map[string]string{
		"guest start":                           "NAME is missing. Usage: `pollux guest start NAME`",
		"guest status first b c":                "unexpected argument \"b c\". Usage: `pollux guest status NAME`",
		"destroy ehr":                           "`pollux guest stop NAME --force` powers a guest off",
		"dominfo ehr":                           "did you mean `pollux guest status NAME`?",
		"suspend ehr":                           "did you mean `pollux guest suspend NAME`?",
		"rm ehr":                                "did you mean `pollux guest delete NAME`?",
		"status ehr":                            "did you mean `pollux guest show ehr`",
		"guest snapshot first before":           "did you mean `pollux guest snapshot create first SNAPSHOT`",
		"guest snapshot lsit first":             "did you mean `pollux guest snapshot list NAME`?",
		"guest clone first":                     "NEWNAME is missing",
		"guest stop ehr --timeout 60":           "did you mean 60s?",
		"guest stop ehr --froce":                "did you mean `--force`?",
		"guest reset ehr --force":               "did you mean `--yes`?",
		"guest migrate ehr b --live=false":      "it cannot be disabled",
		"guest create --name g":                 "the name is an argument",
		"guest create g --ram 2048":             "did you mean 2048M?",
		"guest create g --memory 1.5G":          "did you mean 1536M?",
		"guest set g --disk-size 0=+10G":        "the total size, not an increment",
		"guest create g --kernel k --disk 400T": "the maximum disk size is 64 TiB",
		"user create anna":                      "--role is required",
		"nodes":                                 "did you mean `pollux host list`?",
		"guest strat first":                     "did you mean `pollux guest start NAME`?",
		"guest rollback ehr":                    "did you mean `pollux guest snapshot revert NAME SNAPSHOT`?",
		"host shutdown b":                       "did you mean `pollux host maintenance on HOST`?",
		"host reboot b":                         "did you mean `pollux host maintenance on HOST`?",
		"host maintenance b":                    "did you mean `pollux host maintenance on b`, or off?",
		"logs":                                  "did you mean `pollux events`?",
		"guest delete first --force":            "use `--yes` to confirm. Stop a running guest first",
		"events --force":                        "unknown flag: --force\n",
		"nonsense":                              "unknown command \"nonsense\" for \"pollux\"\n",
		"user add anna":                         "--role is required, one of viewer",
		"user add anna --role king":             "--role king: expected one of viewer",
		"guest create g --kernel k --disk 40":   "did you mean 40G?",
		"guest create g --kernel k --disk red":  `unknown option "red"; valid options: size`,
		"guest create g --kernel k --net virtio,bridge=lan": `unknown option "virtio"`,
		"guest create g --kernel k --net uso":               "bridge=NAME is required",
		"guest create g --kernel k --disk size=":            "expected a size such as",
	} {
		p := &app{}
		root := p.rootCommand()
		var printed bytes.Buffer
		root.SetOut(&printed)
		root.SetErr(&printed)
		if code := p.execute(t.Context(), root, strings.Fields(typed)); code != exitUsage || !strings.Contains(printed.String(), want) {
			t.Errorf("%s: exit code %d, no %q in %s", typed, code, want, &printed)
		}
	}
	root := (&app{}).rootCommand()
	for path := range aliases {
		if c, _, _ := root.Find(strings.Fields(path)); c.CommandPath() != "pollux "+path {
			t.Errorf("there is no %s", path)
		}
	}
	for word := range verbHints {
		if c, _, _ := root.Find([]string{"guest", word}); c.Name() != "guest" {
			t.Errorf("guest %s is a command", word)
		}
	}
}

// A user who types "pollux host" wants its subcommands. A service, or a user who passes an option, means the daemon,
// which reads its configuration first.
func TestHostIsADaemonOnlyWhereThatIsMeant(t *testing.T) {
	for _, c := range []struct {
		terminal bool
		options  []string
		daemon   bool
	}{{true, nil, false}, {false, nil, true}, {true, []string{"--check-config"}, true}} {
		p := &app{}
		root := p.rootCommand()
		host, _, err := root.Find([]string{"host"})
		if err != nil {
			t.Fatal(err)
		}
		missing := filepath.Join(t.TempDir(), "missing.toml")
		if err := host.Flags().Lookup("config").Value.Set(missing); err != nil { // as its default, not as an option
			t.Fatal(err)
		}
		if c.terminal {
			_, terminal := openPTY(t)
			root.SetIn(terminal)
			root.SetOut(terminal)
		}
		root.SetArgs(append([]string{"host"}, c.options...))
		if err := root.ExecuteContext(t.Context()); (err != nil && strings.Contains(err.Error(), missing)) != c.daemon {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

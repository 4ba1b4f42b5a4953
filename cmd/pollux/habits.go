package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// habits are words that people type who know other tools, and what they look for, by the command that they type it to.
var habits = map[string]map[string]string{
	"pollux": {
		"list": "guest list", "ls": "guest list", "guests": "guest list", "vms": "guest list", "console": "guest console", "create": "guest create", "import": "guest import",
		"start": "guest start", "stop": "guest stop", "shutdown": "guest stop", "reboot": "guest reset", "reset": "guest reset", "delete": "guest delete",
		"migrate": "guest switchover", "move": "guest switchover", "failover": "guest switchover", "switchover": "guest switchover", "protect": "guest protect",
		"backups": "backup list", "snapshot": "guest snapshot create", "restore": "guest restore", "clone": "guest clone", "maintenance": "host maintenance on", "alarms": "alarm list", "alerts": "alert list", "users": "user list",
		"node": "status", "nodes": "status", "hosts": "status", "members": "status", "cluster": "status", "health": "status", "readiness": "status", "log": "events", "logs": "events",
	},
	"pollux guest": {
		"ls": "guest list", "info": "guest show", "boot": "guest start", "run": "guest start", "migrate": "guest switchover", "move": "guest switchover", "failover": "guest switchover",
		"shutdown": "guest stop", "poweroff": "guest stop", "halt": "guest stop", "reboot": "guest reset", "restart": "guest reset", "rollback": "guest snapshot revert",
		"hibernate": "guest suspend", "save": "guest suspend", "managedsave": "guest suspend",
		"remove": "guest delete", "rm": "guest delete", "destroy": "guest delete", "undefine": "guest delete", "resize": "guest set", "events": "events", "why": "why",
	},
	"pollux backup":      {"ls": "backup list", "status": "backup list", "create": "guest backup", "run": "backup plan run", "now": "backup plan run", "cancel": "backup stop"},
	"pollux backup plan": {"list": "backup list", "ls": "backup list", "show": "backup list", "add": "backup plan set", "create": "backup plan set", "delete": "backup plan remove"},
	"pollux vm":          {"list": "guest list", "ls": "guest list", "create": "guest create", "start": "guest start", "stop": "guest stop", "migrate": "guest switchover"},
	"pollux host": {
		"list": "status", "ls": "status", "status": "host show", "add": "token", "remove": "member remove",
		"reboot": "host maintenance on", "shutdown": "host maintenance on", "poweroff": "host maintenance on", "evacuate": "host maintenance on", "drain": "host maintenance on",
	},
	"pollux member": {"list": "status", "ls": "status", "show": "host show", "add": "token"},
	"pollux user":   {"create": "user add", "ls": "user list", "delete": "user remove", "rm": "user remove", "passwd": "user password"},
	"pollux alarm":  {"ls": "alarm list", "show": "alarm list", "ack": "alarm acknowledge"},
	"pollux alert":  {"ls": "alert list", "delete": "alert remove", "create": "alert add"},
}

// habitualFlags are the same for options.
var habitualFlags = map[string]string{"json": "-o json", "yaml": "-o yaml", "output-format": "-o json", "version": "pollux version", "force": "--yes"}

// hint says what somebody may have meant whose command line is wrong; "": nobody knows.
func hint(root, cmd *cobra.Command, err error) string {
	text, typed := err.Error(), cmd.Flags().Args()
	switch {
	case strings.HasPrefix(text, "unknown command ") && len(typed) > 0:
		if cmd.Name() == "maintenance" {
			return fmt.Sprintf("did you mean `%s on %s`, or off?", cmd.CommandPath(), typed[0])
		}
		if meant := meant(root, cmd, typed[0]); meant != nil {
			return fmt.Sprintf("did you mean `%s`?", usage(meant))
		}
	case strings.Contains(text, "arg(s), "):
		return fmt.Sprintf("it is `%s`", usage(cmd))
	case strings.HasPrefix(text, "unknown flag: --"):
		meant := habitualFlags[strings.TrimPrefix(text, "unknown flag: --")]
		name, isFlag := strings.CutPrefix(meant, "-")
		name, _, _ = strings.Cut(strings.TrimPrefix(name, "-"), " ")
		has := func(f *pflag.FlagSet) bool {
			return f.Lookup(name) != nil || len(name) == 1 && f.ShorthandLookup(name) != nil
		}
		if meant != "" && (!isFlag || has(cmd.Flags())) {
			return fmt.Sprintf("did you mean `%s`?", meant)
		}
	}
	return ""
}

// meant is the command that somebody looks for who has typed a word to another one; nil: nobody knows.
func meant(root, cmd *cobra.Command, word string) *cobra.Command {
	if path := habits[cmd.CommandPath()][word]; path != "" {
		if found, rest, err := root.Find(strings.Fields(path)); err == nil && len(rest) == 0 {
			return found
		}
	}
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		i := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == near[0] })
		return cmd.Commands()[i]
	}
	return nil
}

// usage is how a command is typed, without its options.
func usage(cmd *cobra.Command) string {
	return cmd.CommandPath() + strings.TrimPrefix(cmd.Use, cmd.Name())
}

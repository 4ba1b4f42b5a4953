package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// clusterWaits describes what commands wait for beyond the daemon's response. {1} and {2} are arguments, and {guest}
// the guest or guests.
var clusterWaits = map[string]string{
	"alert test":            "receiver {1} to accept the test message",
	"backup plan run":       "the backup of {guest}",
	"backup restore":        "the guests to be restored",
	"cert renew":            "a host with the CA key to sign the certificate",
	"encryption add-key":    "the hosts to store the key",
	"encryption enable":     "the hosts to store the key",
	"encryption rotate":     "the hosts to store the key",
	"fence test":            "the fence devices to respond",
	"guest agent":           "the agent in {guest} to respond",
	"guest backup":          "the backup of {guest}",
	"guest move-disk":       "disk {2} of {guest} to be moved",
	"guest clone":           "the disks of {guest} to be copied to {2}",
	"guest create":          "the hosts to set up {guest}",
	"guest drill":           "the drill of {guest} to finish",
	"guest dump":            "the memory of {guest} to be written to {2}",
	"guest files list":      "a host to open the restore point of {guest}",
	"guest files copy":      "the files of {guest} to be copied",
	"guest export":          "the disks of {guest} to be opened",
	"guest hosts":           "{guest} to move to the hosts {2}",
	"guest keys":            "{guest} to receive the keys",
	"guest protect":         "the replica of {guest} to be synchronized",
	"guest renew":           "the processes of {guest} to be replaced",
	"guest restore":         "{guest} to be restored",
	"guest restore-points":  "the hosts to list the restore points of {guest}",
	"guest resume":          "{guest} to load its memory and resume",
	"guest screenshot":      "the screen of {guest}",
	"guest set":             "the hosts to apply the changes to {guest}",
	"guest snapshot create": "snapshot {2} of {guest} to be written",
	"guest snapshot revert": "{guest} to be reverted to snapshot {2}",
	"guest start":           "{guest} to start",
	"guest reboot":          "{guest} to shut down and start",
	"guest stop":            "{guest} to shut down",
	"guest suspend":         "the memory of {guest} to be saved",
	"guest switchover":      "{guest} to switch over",
	"host maintenance on":   "the guests to leave host {1}",
	"host-shutdown":         "this host's guests to move or shut down",
	"image upload":          "{1} to be uploaded",
	"member replace":        "the guests of {1} to move to {2}",
	"site move":             "the guests to move to site {1}",
	"site test":             "the test of site {1} to finish",
	"site send":             "site {1} to respond",
	"site takeover":         "the guests of site {1} to be restored and started",
	"storage forget":        "host {1} to give up storage {2}",
	"storage purge":         "host {1} to delete the unowned volumes",
	"switchover":            "{guest} to switch over",
}

// localWaits is the same for commands that may work without a daemon. It also applies to their dry runs.
var localWaits = map[string]string{
	"disk check":     "{1} to be checked",
	"disk create":    "{1} to be created",
	"disk export":    "{1} to be exported to {2}",
	"disk import":    "{1} to be imported to {2}",
	"disk info":      "{1} to be read",
	"disk resize":    "{1} to be resized",
	"events":         "the event logs to be read",
	"evidence":       "the records of {guest} to be read",
	"guest import":   "the source VM in {2} and its disks to be read and prepared",
	"init":           "the cluster's keys and state to be written",
	"join":           "the cluster to admit this machine",
	"qualify":        "the qualification checks to finish",
	"recover":        "this member's Raft state to be checked and recovered",
	"report":         "the availability records to be read",
	"support-bundle": "the members to collect their logs",
	"setup":          "this machine to be checked and its daemon to join the cluster",
}

// withoutNotice lists daemons and their helpers, consoles, commands that report their own progress, and those that only
// print.
var withoutNotice = []string{
	"daemon", "host", "witness", "dataplane", "dataplane-events", "dataplane-tpm", "fork", "import-image", "serve-files", "demo agent", "demo keeper", "qualify guest",
	"console", "guest console", "guest screen", "vm run", "bench", "demo", "events export", "events verify", "upgrade run",
	"encryption new-key", "man-pages", "openapi", cobra.ShellCompRequestCmd,
}

// waitSubject returns the text that follows "waiting for" for a parsed command line, or "" if a notice would be in the
// way.
func (p *app) waitSubject(cmd *cobra.Command, args []string) string {
	path := strings.TrimPrefix(cmd.CommandPath(), "pollux ")
	flag := func(name string) string {
		if f := cmd.Flag(name); f != nil && f.Changed {
			return f.Value.String()
		}
		return ""
	}
	anyOn := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return flag(name) == "true" })
	}
	document := cmp.Or(format(flag("output")), p.output, formatTable) != formatTable
	if slices.Contains(withoutNotice, path) || anyOn("follow", "watch", "nagios") || document && mergedStreams(cmd) {
		return ""
	}
	subject := localWaits[path]
	if subject == "" && !anyOn("dry-run", "no-wait", "stop") {
		subject = clusterWaits[path]
	}
	if subject == "" {
		return "the daemon at " + cmp.Or(p.api, p.socket) + " to respond"
	}
	padded := append(slices.Clip(args), "", "")
	guest := "guest " + padded[0]
	switch _, several := multiGuestCommands[cmd.Name()]; {
	case several && flag("tag") != "":
		guest = "each guest tagged " + flag("tag")
	case several && cmd.Name() != "switchover":
		guest = "guest " + strings.Join(args, ",")
	case len(args) == 0:
		guest = "each guest"
	}
	return strings.NewReplacer("{1}", padded[0], "{2}", padded[1], "{guest}", guest).Replace(subject)
}

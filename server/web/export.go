package web

import (
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

var stopExportAction = action[*console.Guest]{
	ID: "export-stop", tab: backupsTab, Title: "Stop export", applies: func(g *console.Guest) bool { return g.Exported() != nil }, checked: true, call: constant(api.StopExport, console.BackupOrder{}),
	Notice: "Stops serving the disks of %[1]s over NBD. A backup program that is reading them is terminated, leaving its backup incomplete.",
}

package main

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// aliases lists other tools' names for equivalent commands.
var aliases = map[string][]string{
	"guest list": {"ls"}, "guest delete": {"rm", "remove"}, "guest stop": {"shutdown"}, "guest reboot": {"restart"}, "guest switchover": {"migrate", "move"},
	"host list": {"ls"}, "backup list": {"ls"}, "guest snapshot list": {"ls"}, "guest snapshot delete": {"rm"},
	"incident list": {"ls"}, "incident acknowledge": {"ack"},
	"user list": {"ls"}, "user remove": {"rm", "delete"}, "alarm list": {"ls"}, "alarm acknowledge": {"ack"}, "alert list": {"ls"}, "alert remove": {"rm"},
	"user add": {"create"}, "host maintenance on": {"enter", "enable"}, "host maintenance off": {"exit", "disable"},
}

// hardwareAliases maps other tools' names for hardware flags to ours.
var hardwareAliases = map[string]string{"ram": "memory", "vcpus": "cpus", "cores": "cpus", "network": "net"}

// impliedFlags lists other tools' flags for behavior that the command always has here.
var impliedFlags = map[string][]string{"guest list": {"all"}, "guest switchover": {"live", "online"}, "guest clone": {"full"}}

// addAliases makes the commands accept what users of other tools type. As in virsh and qm, some work without "guest".
func (p *app) addAliases(root *cobra.Command) {
	for _, c := range []*cobra.Command{p.guestListCommand(), p.guestConsoleCommand(), p.guestSwitchoverCommand()} {
		c.Hidden = true
		root.AddCommand(c)
		applyAliases(c, "guest "+c.Name())
	}
	var walk func(c *cobra.Command, path string)
	walk = func(c *cobra.Command, path string) {
		for _, sub := range c.Commands() {
			applyAliases(sub, path+sub.Name())
			walk(sub, path+sub.Name()+" ")
		}
	}
	walk(root, "")
}

// applyAliases gives a command the aliases and flags listed for path. The flags are hidden.
func applyAliases(c *cobra.Command, path string) {
	f := c.Flags()
	c.Aliases = append(c.Aliases, aliases[path]...)
	for _, name := range impliedFlags[path] {
		f.BoolFunc(name, "always enabled", func(value string) error {
			if value != "true" {
				return errors.New("it cannot be disabled")
			}
			return nil
		})
		must(f.MarkHidden(name))
	}
	if yes := f.Lookup("yes"); yes != nil && f.ShorthandLookup("y") == nil {
		f.AddFlag(&pflag.Flag{Name: "assume-yes", Shorthand: "y", Usage: yes.Usage, Value: yes.Value, DefValue: yes.DefValue, NoOptDefVal: "true", Hidden: true})
	}
	if path == "guest create" || path == "guest set" {
		f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
			return pflag.NormalizedName(cmp.Or(hardwareAliases[name], name))
		})
	}
}

// similarCommands name the closest commands of other tools. Help shows them, so the search for an unknown command finds
// them.
var similarCommands = map[string]string{
	"disk import":           "qemu-img convert, qm importdisk",
	"events":                "govc events, govc logs",
	"guest agent":           "virsh guestinfo, virsh domfsfreeze, virsh domfsthaw, qm guest cmd",
	"guest backup":          "virsh backup-begin, Proxmox vzdump",
	"guest balloon":         "virsh setmem",
	"guest cancel":          "virsh domjobabort",
	"guest cdrom":           "virsh change-media, govc device.cdrom.insert",
	"guest console":         "qm terminal",
	"guest create":          "virsh define, virt-install, govc vm.create",
	"guest rename":          "virsh domrename, qm set --name, govc object.rename",
	"guest delete":          "virsh undefine, qm destroy, govc vm.destroy, govc vm.unregister",
	"guest import":          "virt-v2v, qm importovf, govc import.ova",
	"guest note":            "virsh desc",
	"guest restore":         "Proxmox qmrestore",
	"guest screen":          "virsh vncdisplay, virsh domdisplay, qm vncproxy",
	"guest set":             "virsh edit, virsh setvcpus, virsh setmaxmem, virsh attach-disk, virsh attach-interface, virsh blockresize, qm resize, govc vm.change",
	"guest snapshot revert": "qm rollback",
	"guest start":           "govc vm.power -on",
	"guest status":          "virsh dominfo, virsh domstate, virsh dumpxml, virsh domblklist, qm config, govc vm.info",
	"guest stop":            "virsh shutdown, govc vm.power -off, systemctl poweroff",
	"guest suspend":         "virsh save, virsh managedsave",
	"host list":             "pvecm nodes",
	"status":                "pvecm status, pcs cluster status, crm cluster status",
	"host show":             "virsh nodeinfo, govc host.info",
	"load":                  "virsh domstats, virt-top, esxtop",
	"member remove":         "pvecm delnode, govc host.remove",
	"token":                 "pvecm add, govc host.add",
}

// verbHints has hints for guest verbs that correspond to no single command.
var verbHints = map[string]string{
	"destroy":   "`pollux guest stop NAME --force` powers a guest off, as in virsh; `pollux guest delete NAME` deletes it, as in qm",
	"autostart": "a started guest restarts automatically until you stop it. `pollux guest start-after` sets the start order",
}

// flagHints has hints for other tools' flags, keyed by command and flag.
var flagHints = map[string]string{
	"guest delete --force": "use `--yes` to confirm. Stop a running guest first with `pollux guest stop NAME --force`",
	"guest create --name":  "the name is an argument: `pollux guest create NAME`",
}

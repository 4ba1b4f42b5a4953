package web

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/base/names"
	"github.com/pollux-ha/pollux/internal/base/plain"
	"github.com/pollux-ha/pollux/internal/server/api"
)

// The images and descriptions of an import are files of a host, which the API does not take. So this page makes the command that takes them.

// importing is what the page shows.
type importing struct {
	Sheet   sheet
	Command string // for a root shell of the host
	After   string // what comes next, and
	Next    string // the page for it
}

const importMachine, importImage = "machine", "image"

func lookImport(v *visit) (*view, error) {
	if err := v.require(api.CreateGuest); err != nil {
		return nil, err
	}
	s, err := v.site()
	if err != nil {
		return nil, err
	}
	q := v.URL.Query()
	asked := q.Has("name")
	if !asked {
		q = url.Values{"host": {s.Hosts[0].Name}, "copy": {s.Hosts[min(1, len(s.Hosts)-1)].Name}, "what": {importMachine}, "start": {startNow}}
		if len(s.Hosts) == 1 {
			q.Set("copy", "")
		}
	}
	b := importing{Sheet: importSheet(s, q)}
	o := &view{Heading: "Import a guest", Lead: "This form builds a command to run on the host that has the source files. The source VM is not modified. Shut it down first."}
	if asked {
		wrong := faults{}
		b.Command = importCommand(s, q, wrong)
		if len(wrong) > 0 {
			b.Command = ""
			o.Heading, o.Tone = "The command is incomplete", careful
		} else {
			o.Heading, o.Lead, o.Tone = "Run this as root on "+q.Get("host"), "Nothing has been imported yet.", ""
			if q.Get("what") == importImage {
				b.After, b.Next = "Then create the guest, with a disk of the size that the command prints", "/create?"+url.Values{"name": {q.Get("name")}, "host": {q.Get("host")}}.Encode()
			}
		}
		wrong.at(&b.Sheet)
	}
	o.Body = b
	return o, nil
}

func importSheet(s *site, q url.Values) sheet {
	var hosts []option
	for _, h := range s.Hosts {
		hosts = append(hosts, option{h.Name, h.Name})
	}
	nets := group{Title: "Networks", Told: "Map the networks of the source VM to networks here. Networks with the same name need no mapping."}
	from, to := values(q, "from", 2), values(q, "to", 2)
	vlans := values(q, "vlan", len(from))
	for i := range min(len(from), len(to), 16) {
		nets.Inputs = append(nets.Inputs, input{Name: "from", ID: numbered("from", i), Label: "Source network", Value: from[i]}, input{Name: "to", ID: numbered("to", i), Label: "Target network", Value: to[i], Options: s.networkOptions(to[i])})
		vlan := vlanInput(i, vlans[i])
		vlan.Help = "Empty: as in the source VM. VMware descriptions have no VLAN ID"
		nets.Inputs = append(nets.Inputs, vlan)
	}
	return sheet{Button: "Show command", Back: "/guests", Groups: []group{
		{Inputs: []input{
			{Name: "name", Label: "Guest name", Value: q.Get("name"), Must: true, Help: "Lowercase letters, digits and hyphens"},
			{Name: "what", Label: "Source type", Value: q.Get("what"), Options: []option{{importMachine, "virtual machine"}, {importImage, "disk image"}},
				Help: "A VMware, VirtualBox, libvirt, Proxmox, oVirt or Hyper-V VM, or a qcow2, VMDK, VHD, VHDX, VDI or raw image"},
			{Name: "host", Label: "Host with the source files", Value: q.Get("host"), Options: hosts},
			{Name: "copy", Label: "Replica host", Value: q.Get("copy"), Options: orNone(hosts, noCopy)},
			{Name: "file", Label: "Path on that host", Value: q.Get("file"), Must: true, Help: "For example /srv/ehr.ova, or the directory of a VM"},
			{Name: "start", Label: "Start after importing a VM", Value: q.Get("start"), Kind: "check"},
		}}, nets,
	}}
}

// importCommand is what has to be run.
func importCommand(s *site, q url.Values, wrong faults) string {
	name, file, host := strings.TrimSpace(q.Get("name")), q.Get("file"), q.Get("host")
	wrong.add("name", names.Guest(name))
	wrong.add("file", names.File(file))
	i := slices.IndexFunc(s.Hosts, func(h hostRoom) bool { return h.Name == host })
	if i < 0 {
		wrong.add("host", errors.New("no such host"))
		return ""
	}
	if !strings.HasPrefix(file, "/") {
		wrong.add("file", errors.New("enter an absolute path"))
	}
	if q.Get("what") == importImage {
		dir := path.Join(s.Hosts[i].StateDir, "guests", name)
		if s.Hosts[i].StateDir == "" {
			dir = path.Join("/var/lib/pollux/guests", name)
		}
		return plain.Shell("pollux", "disk", "import", file, path.Join(dir, "disk0.raw"))
	}
	words := []string{"pollux", "guest", "import", name, file}
	from, to := values(q, "from", 0), values(q, "to", 0)
	for i := range min(len(from), len(to)) {
		switch {
		case from[i] == "" && to[i] == "":
		case from[i] == "":
			wrong.add(numbered("from", i), fmt.Errorf("enter the source network that maps to %s", plain.Text(to[i])))
		case to[i] == "":
			wrong.add(numbered("to", i), errors.New("select a network"))
		case strings.ContainsAny(from[i], `="`) || plain.Text(from[i]) != from[i]:
			wrong.add(numbered("from", i), errors.New("names containing = or quotes are not supported here: use the NIC number, starting at 0"))
		default:
			wrong.add(numbered("to", i), names.Network(to[i]))
			target := to[i]
			if vlan := strings.TrimSpace(values(q, "vlan", len(from))[i]); vlan != "" {
				_, err := parseVLAN(vlan)
				wrong.add(numbered("vlan", i), err)
				target += "/" + vlan
			}
			words = append(words, "--bridge", from[i]+"="+target)
		}
	}
	if q.Get("start") == startNow {
		words = append(words, "--start")
	}
	switch other := q.Get("copy"); {
	case other == host:
		wrong.add("copy", errors.New("the replica must be on a different host than the primary"))
	case other == "":
		words = append(words, "--hosts", host)
	case len(s.Hosts) > 2: // of two the command takes both by itself
		words = append(words, "--hosts", host+","+other)
	}
	return plain.Shell(words...)
}

package web

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/judge/images"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/mac"
	"github.com/pollux-ha/pollux/internal/base/names"
	"github.com/pollux-ha/pollux/internal/server/api"
)

// The form of a new guest. What it sends is a pact.Spec, as `pollux guest create` does.

const (
	bootDisk, bootBIOS, bootKernel = "disk", "bios", "kernel"
	startNow                       = "yes"
	anyHost                        = "*" // which is no host's name
	noCopy                         = "none (the guest is never protected)"
)

// lookCreate proposes a guest that fits the hosts.
func lookCreate(v *visit) (*view, error) {
	if err := v.require(api.CreateGuest); err != nil {
		return nil, err
	}
	s, err := v.site()
	if err != nil {
		return nil, err
	}
	q := s.proposal()
	for name, typed := range v.URL.Query() { // another page may know some of it
		q[name] = typed
	}
	return newGuest(s, q, nil), nil
}

// newGuest is the form, with what was typed and what is wrong with it.
func newGuest(s *site, q url.Values, wrong faults) *view {
	var hosts []option
	var room []string
	for _, h := range s.Hosts {
		hosts = append(hosts, option{h.Name, h.Name})
		if h.told() != "" {
			room = append(room, h.Name+" "+h.told()+".")
		}
	}
	first := hosts
	if len(hosts) > 2 {
		first = append([]option{{anyHost, "automatic: the cluster chooses both hosts, now and later"}}, hosts...)
	}
	disks := group{Title: "Disks", More: "disk", Told: "Disks are thin-provisioned: they start empty and use space as the guest writes."}
	for i, size := range values(q, "disk", 1) {
		disks.Inputs = append(disks.Inputs, input{Name: "disk", ID: numbered("disk", i), Label: fmt.Sprintf("Disk %d (GiB)", i), Value: size, Kind: "number"})
	}
	disks.Inputs = append(disks.Inputs, input{Name: "bus", Label: "Disk bus", Value: q.Get("bus"), Options: []option{{"", "virtio"}, {string(pact.BusSATA), "SATA (any system has a driver)"}, {string(pact.BusNVMe), "NVMe (Windows needs no extra driver)"}}})
	nets := group{Title: "Network", More: "network card", Told: "The guest keeps its addresses after a failover, so both hosts need the network."}
	macs := values(q, "mac", len(values(q, "net", 1)))
	vlans := values(q, "vlan", len(macs))
	for i, net := range values(q, "net", 1) {
		nets.Inputs = append(nets.Inputs,
			input{Name: "net", ID: numbered("net", i), Label: fmt.Sprintf("NIC %d network", i), Value: net, Options: s.networkOptions(net)},
			vlanInput(i, vlans[i]),
			input{Name: "mac", ID: numbered("mac", i), Label: "MAC address", Value: macs[i], Help: "Empty: generated"})
	}
	nets.Inputs = append(nets.Inputs, input{Name: "model", Label: "NIC model", Value: q.Get("model"), Options: []option{{"", "virtio"}, {string(pact.NICE1000), "Intel e1000 (any system has a driver)"}}})
	f := sheet{Button: "Create guest", Back: "/guests", Groups: []group{
		{Inputs: []input{
			{Name: "name", Label: "Name", Value: q.Get("name"), Must: true, Help: "Lowercase letters, digits and hyphens"},
			{Name: "memory", Label: "Memory (GiB)", Value: q.Get("memory"), Must: true, Kind: "number"},
			{Name: "cpus", Label: "vCPUs", Value: q.Get("cpus"), Must: true, Kind: "number"},
		}},
		disks, nets,
		{Title: "Hosts", Told: strings.Join(room, " "), Inputs: []input{
			{Name: "host", Label: "Primary host", Value: q.Get("host"), Options: first},
			{Name: "copy", Label: "Replica host", Value: q.Get("copy"), Options: orNone(hosts, noCopy)},
		}},
		{Title: "Boot", Inputs: []input{
			{Name: "os", Label: "Operating system", Value: q.Get("os"), Options: []option{{"", "Linux or other"}, {osWindows, "Windows"}}},
			{Name: "boot", Label: "Boot from", Value: q.Get("boot"), Options: []option{{bootDisk, "disk or CD-ROM (UEFI)"}, {bootBIOS, "disk or CD-ROM (legacy BIOS)"}, {bootKernel, "a kernel file on the hosts"}}},
			{Name: "screen", Label: "Screen, keyboard and mouse (always enabled for Windows and BIOS)", Value: q.Get("screen"), Kind: "check"},
			{Name: "image", Label: "Installation ISO image", Value: q.Get("image"), Options: s.ISOs, Help: "Upload more under Guests → Images"},
			{Name: "second_image", Label: "Second ISO image", Value: q.Get("second_image"), Options: s.ISOs, Help: "For Windows, the virtio driver ISO"},
			{Name: "secure_boot", Label: "Secure Boot", Value: q.Get("secure_boot"), Kind: "check"},
			{Name: "tpm", Label: "TPM 2.0", Value: q.Get("tpm"), Kind: "check", Help: "Required for BitLocker and Windows 11. Each host needs the swtpm package"},
			{Name: "start", Label: "Start after creation", Value: q.Get("start"), Kind: "check"},
		}},
		{Title: "ISO images outside the library", Folded: true, Told: "The files must have the same path on each host, such as /srv/debian-12.iso.", Inputs: []input{
			{Name: "medium", Label: "Path of the installation ISO image", Value: q.Get("medium")}, {Name: "second", Label: "Path of the second ISO image", Value: q.Get("second")},
		}},
		{Title: "Kernel", Folded: true, Told: "For direct kernel boot only. The files must have the same path on each host.", Inputs: []input{
			{Name: "kernel", Label: "Kernel", Value: q.Get("kernel")}, {Name: "initrd", Label: "Initial RAM disk", Value: q.Get("initrd")}, {Name: "cmdline", Label: "Command line", Value: q.Get("cmdline")},
		}},
		{Title: "Advanced", Folded: true, Inputs: []input{
			{Name: "objective", Label: "Allowed unprotected minutes per month", Value: q.Get("objective"), Kind: "number", Help: "An alarm is raised above this limit. Empty: no limit"},
			{Name: "clock", Label: "Hardware clock", Value: q.Get("clock"), Options: []option{{"", "default for the operating system"}, {pact.ClockUTC, "UTC"}, {pact.ClockLocal, "local time"}}},
			{Name: "cpu", Label: "CPU model", Value: q.Get("cpu"), Options: []option{
				{"pair", "features common to all its hosts"}, {"host", "all features of its first host"}, {"x86-64-v2", "x86-64-v2"}, {"x86-64-v3", "x86-64-v3"}, {"x86-64-v4", "x86-64-v4"}}},
			{Name: "mode", Label: "Replication mode", Value: q.Get("mode"), Options: []option{{string(pact.Checkpoints), "checkpoints"}, {string(pact.Lockstep), "lockstep when beneficial (uses CPUs on both hosts)"},
				{string(pact.Mirror), "mirror (disks only: a failover restarts the guest)"}}},
			{Name: "on_panic", Label: "On crash", Value: q.Get("on_panic"), Options: []option{{string(pact.PanicRestart), "restart"}, {string(pact.PanicStop), "stop"}, {string(pact.PanicKeep), "pause for a memory dump"}}},
			{Name: "on_poweroff", Label: "On guest-initiated power-off", Value: q.Get("on_poweroff"), Options: []option{{string(pact.PoweroffStop), "stay off and raise an alarm"}, {string(pact.PoweroffRestart), "restart"}}},
			{Name: "start_after", Label: "Start after these guests", Value: q.Get("start_after"), Help: "Comma-separated names"},
		}},
	}}
	wrong.at(&f)
	o := &view{Heading: "New guest", Lead: "The guest is replicated to a second host, which takes over if the first one fails.", Body: f}
	if wrong != nil {
		o.Heading, o.Tone, o.status = "The guest was not created", careful, http.StatusBadRequest
		if f.Against != "" { // which may have come about in part, or later
			o.Heading = "The request failed"
		}
	}
	return o
}

// takeCreate makes a guest, or shows the form again.
func takeCreate(v *visit, q url.Values) (string, *view, error) {
	if more := q.Get("more"); more != "" {
		s, err := v.site()
		if err != nil {
			return "", nil, err
		}
		name := map[string]string{"disk": "disk", "network card": "net"}[more]
		if len(q[name]) < pact.MaxDisks {
			q[name] = append(q[name], "")
		}
		return "", newGuest(s, q, nil), nil
	}
	body, rows, wrong := asked(q)
	if len(wrong) == 0 {
		var made struct {
			Warnings []string `json:"warnings"`
		}
		err := v.run(api.CreateGuest.Request("", body), &made)
		page := "/guests/" + url.PathEscape(body.Name)
		if err == nil && len(made.Warnings) > 0 {
			told := offer{Title: "New guest", Answer: strings.Join(made.Warnings, "\n"), Page: page}
			return "", &view{Heading: "The guest was created with warnings", Tone: careful, Body: told, form: "order"}, nil
		}
		if err == nil {
			return page, nil, nil
		}
		wrong = blame(asError(err), rows, q)
	}
	s, err := v.site()
	if err != nil {
		return "", nil, err
	}
	return "", newGuest(s, q, wrong), nil
}

// asked reads the form. rows are the fields of the disks and the network cards that the guest gets.
func asked(q url.Values) (r console.CreateRequest, rows map[string][]string, wrong faults) {
	wrong, rows = faults{}, map[string][]string{}
	text := func(name string) string { return strings.TrimSpace(q.Get(name)) }
	r.Name, r.Start = text("name"), q.Get("start") == startNow
	wrong.add("name", names.Guest(r.Name))
	s := &r.Spec
	var err error
	s.MemoryBytes, err = gibibytes(text("memory"), pact.MaxMemoryBytes)
	wrong.add("memory", err)
	if s.CPUs, err = strconv.Atoi(text("cpus")); err != nil || s.CPUs < 1 || s.CPUs > pact.MaxCPUs {
		wrong.add("cpus", fmt.Errorf("a guest must have 1 to %d vCPUs", pact.MaxCPUs))
	}
	for i, size := range q["disk"] {
		if size = strings.TrimSpace(size); size == "" {
			continue
		}
		bytes, err := gibibytes(size, pact.MaxDiskBytes)
		wrong.add(numbered("disk", i), err)
		s.Disks, rows["disk"] = append(s.Disks, pact.DiskSpec{SizeBytes: bytes, Bus: pact.Bus(q.Get("bus"))}), append(rows["disk"], numbered("disk", i))
	}
	wrong.add("bus", pact.Bus(q.Get("bus")).CheckDisk())
	macs := values(q, "mac", len(q["net"]))
	vlans := values(q, "vlan", len(macs))
	for i, net := range q["net"] {
		if net = strings.TrimSpace(net); net == "" {
			continue
		}
		wrong.add(numbered("net", i), names.Network(net))
		address, err := names.MAC(cmp.Or(strings.TrimSpace(macs[i]), mac.New().String()))
		wrong.add(numbered("mac", i), err)
		vlan, err := parseVLAN(vlans[i])
		wrong.add(numbered("vlan", i), err)
		s.Nets, rows["network card"] = append(s.Nets, pact.NetSpec{Bridge: net, MAC: address, VLAN: vlan, Model: pact.NICModel(q.Get("model"))}), append(rows["network card"], numbered("net", i))
	}
	s.Hosts = []string{text("host")}
	switch other := text("copy"); {
	case s.Hosts[0] == anyHost:
		s.Hosts, r.Pool = nil, &console.Rule{}
	case other == s.Hosts[0]:
		wrong.add("copy", errors.New("the replica must be on a different host than the primary"))
	case other != "":
		s.Hosts = append(s.Hosts, other)
	}
	mediumFrom := func(list, path string) string {
		medium, err := joinMedium(text(list), text(path), "")
		wrong.add(path, err)
		return medium
	}
	if medium := mediumFrom("image", "medium"); medium != "" {
		s.CDROM = pact.CDROM{Drive: true, Medium: medium}
		wrong.add("medium", pact.CheckMedium(medium))
	}
	if medium := mediumFrom("second_image", "second"); medium != "" {
		s.CDROM.Drive, s.CDROM.Second.Medium = true, medium
		wrong.add("second", pact.CheckMedium(medium))
	}
	s.CDROM = s.CDROM.For(q.Get("os") == osWindows || q.Get("boot") == bootBIOS)
	s.Kernel, s.Initrd, s.Cmdline = text("kernel"), text("initrd"), q.Get("cmdline")
	switch kernel := q.Get("boot") == bootKernel; {
	case !kernel && s.Kernel+s.Initrd+s.Cmdline != "":
		wrong.add("boot", errors.New("BIOS or UEFI does not use the kernel specified below: select kernel boot, or clear the kernel fields"))
	case !kernel:
		if s.Firmware = pact.FirmwareUEFI; q.Get("boot") == bootBIOS {
			s.Firmware = pact.FirmwareBIOS
		}
		if len(s.Disks) == 0 && s.CDROM.Medium == "" {
			wrong.add(numbered("disk", 0), errors.New("nothing to boot from: add a disk or an ISO image"))
		}
	case s.Kernel == "":
		wrong.add("kernel", errors.New("enter the kernel's path on the hosts, such as /srv/vmlinuz"))
	default:
		wrong.add("kernel", names.File(s.Kernel))
		if s.Initrd != "" {
			wrong.add("initrd", names.File(s.Initrd))
		}
	}
	if text("objective") != "" {
		minutes, err := measure(q, "objective", 60)
		wrong.add("objective", err)
		r.UnprotectedMaxSeconds = int64(minutes)
	}
	s.Trust = pact.Trust{SecureBoot: q.Get("secure_boot") != "", TPM: q.Get("tpm") != ""}
	if s.Firmware == pact.FirmwareBIOS && s.Trust != (pact.Trust{}) {
		wrong.add("boot", errors.New("a TPM or Secure Boot requires UEFI"))
	}
	s.CPU = pact.CPUSpec{Policy: q.Get("cpu"), HyperV: q.Get("os") == osWindows}
	s.Mode = pact.OutputMode(q.Get("mode")).Stored()
	s.OnPoweroff = pact.PoweroffPolicy(q.Get("on_poweroff")).Stored()
	s.Clock, s.OnPanic, s.StartAfter = pact.ClockFor(q.Get("clock"), s.CPU.HyperV), pact.PanicPolicy(q.Get("on_panic")), split(q.Get("start_after"))
	if s.Screen = q.Get("screen") != "" || s.NeedsScreen(); s.Screen && s.Firmware == "" {
		wrong.add("screen", errors.New("a screen requires UEFI or BIOS boot"))
	}
	return r, rows, wrong
}

// osWindows is how forms say that a guest runs Windows.
const osWindows = "windows"

// aboutGuests are words of refusals, and the fields that they are about.
var aboutGuests = []blamed{{"trust: ", "boot"}, {"GiB of memory", "memory"}, {"the guest's disks", numbered("disk", 0)}, {"medium", "medium"}, {"ISO image", "medium"}, {"initrd", "initrd"}, {"kernel", "kernel"}, {"Hyper-V", "os"}, {"processor", "cpu"}, {"vCPUs", "cpus"}, {" CPU", "cpu"}, {"start_after", "start_after"}}

// blame finds the fields that the API's refusal is about.
func blame(e *console.Error, rows map[string][]string, q url.Values) faults {
	wrong, about := faults{}, []blamed{}
	for _, file := range []string{"medium", "second", "kernel", "initrd"} { // a host may name no more than the file
		if typed := strings.TrimSpace(q.Get(file)); typed != "" {
			about = append(about, blamed{typed, file})
		}
	}
	for _, list := range []string{"image", "second_image"} {
		if name, selected := strings.CutPrefix(q.Get(list), images.Prefix); selected {
			about = append(about, blamed{name, list})
		}
	}
	about = append(about, aboutGuests...)
	for line := range strings.Lines(e.Message) {
		line = strings.TrimSpace(line)
		id := ""
		for what, fields := range rows {
			for i, field := range fields {
				if strings.Contains(line, fmt.Sprintf("%s %d: ", what, i)) || strings.Contains(line, fmt.Sprintf("%s %d: ", choiceLabel(what), i)) {
					id = field
				}
			}
		}
		switch {
		case id != "":
		case e.Code == console.CodeExists:
			id, line = "name", "a guest with this name already exists"
		default:
			id = fieldOf(line, about)
		}
		wrong.put(id, line)
	}
	return wrong
}

// gibibytes reads a size, which is in GiB unless it has another unit.
func gibibytes(text string, most uint64) (uint64, error) {
	digits := strings.TrimRight(text, " KMGTkmgtiBb")
	shift, known := map[string]uint{"": 30, "M": 20, "G": 30, "T": 40}[strings.ToUpper(strings.TrimRight(strings.TrimSpace(text[len(digits):]), "iBb"))]
	n, err := strconv.ParseFloat(strings.Replace(digits, ",", ".", 1), 64)
	if err != nil || !known || !(n > 0 && n <= 1e9) {
		return 0, errors.New("enter a size in GiB, such as 4 or 0.5")
	}
	bytes := n * float64(uint64(1)<<shift)
	if bytes > float64(most) || bytes < pact.LeastMemoryBytes {
		return 0, fmt.Errorf("the size must be between 1 MiB and %s", size(most))
	}
	return (uint64(bytes) + pact.PageBytes - 1) / pact.PageBytes * pact.PageBytes, nil
}

// orNone is for choices in which none is one.
func orNone(all []option, none string) []option {
	return append(slices.Clone(all), option{"", cmp.Or(none, "none")})
}

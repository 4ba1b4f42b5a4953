package web

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/server/api"
)

// The form for a new guest, which imports also use. It produces a raftstate.Spec, as `pollux guest create` does.

const (
	anyHost = "*" // not a valid host name
	// osWindows is the form value for a Windows guest.
	osWindows = "windows"
)

// viewCreate proposes a guest that fits the hosts.
func viewCreate(v *pageRequest) (*view, error) {
	if err := v.require(api.CreateGuest); err != nil {
		return nil, err
	}
	s, err := v.inventory()
	if err != nil {
		return nil, err
	}
	e := &editor{q: s.proposal()}
	maps.Copy(e.q, v.URL.Query()) // another page may prefill fields
	return e.createView(s), nil
}

// submitCreate creates a guest, or shows the form again.
func submitCreate(v *pageRequest, q url.Values) (string, *view, error) {
	e := &editor{q: q, errs: fieldErrors{}}
	if !e.editRows() {
		if r := e.createRequest(); len(e.errs) == 0 {
			var made warned
			err := v.run(api.CreateGuest.Request("", r), &made)
			if err == nil {
				return made.then("/guests/"+url.PathEscape(r.Name), "The guest was created with warnings")
			}
			e.refused(err)
		}
	}
	s, err := v.inventory()
	if err != nil {
		return "", nil, err
	}
	return "", e.createView(s), nil
}

// warned is the part of a response that a form must not hide.
type warned struct {
	Warnings []string `json:"warnings"`
}

// then redirects to page, or first shows the warnings if there are any.
func (w warned) then(page, heading string) (string, *view, error) {
	if len(w.Warnings) == 0 {
		return page, nil, nil
	}
	return "", &view{Heading: heading, Tone: toneWarning, Body: offer{Title: "Warnings", Answer: strings.Join(w.Warnings, "\n"), Page: page}, form: "operation"}, nil
}

func (e *editor) createView(s *inventory) *view {
	f := sheet{Button: "Create guest", Back: "/guests", Groups: e.newGuestGroups(s, "")}
	return e.show(&view{Heading: "New guest", Lead: "The guest is replicated to a second host, which takes over if the first one fails."}, editorPage{Sheet: f}, "The guest was not created")
}

// newGuestGroups returns the sections of the form. importer is the host of an import; empty for a guest with new disks.
func (e *editor) newGuestGroups(s *inventory, importer string) []group {
	boot := []input{
		{Name: "os", Label: "Operating system", Options: []option{{"", "Linux or other"}, {osWindows, "Windows"}}},
		{Name: "boot", Field: "firmware", Options: bootOptions},
		{Name: "image", Label: "ISO image", Options: s.ISOs, Help: "Upload more under Storage → Images"},
		{Name: "second_image", Label: "Second ISO image", Options: s.ISOs, Help: "For Windows, the virtio driver ISO"},
	}
	files := []input{{Name: "medium", Label: "Path of the ISO image"}, {Name: "second", Label: "Path of the second ISO image"}}
	for _, in := range []*input{&files[0], &files[1], &boot[2], &boot[3]} {
		if e.text(in.Name) != "" {
			in.Field = "cdrom"
			break
		}
	}
	if importer != "" {
		boot[1].Options = bootOptions[:2]
		boot[3] = input{Name: "drivers", Field: "virtio_win", Label: "Windows drivers", Options: s.ISOs, Help: "The virtio-win ISO image to install them from"}
	} else {
		files = append(files, input{Name: "kernel", Label: "Kernel", Help: "For direct kernel boot"}, input{Name: "initrd", Label: "Initial RAM disk"}, input{Name: "cmdline", Label: "Kernel command line"})
	}
	return []group{
		{Inputs: append(e.fill(input{Name: "name", Label: "Name", Must: true, Help: "Lowercase letters, digits and hyphens"}), e.sizeInputs()...)},
		e.diskGroup(s), e.nicGroup(s), e.hostGroup(s, importer),
		{Title: "Boot", Inputs: slices.Concat(e.fill(boot...), e.firmwareInputs(), e.fill(input{Name: "start", Label: "Start after creation", Kind: "check"}))},
		{Title: "Files on the hosts", Folded: true, Explanation: "They must have the same path on each host, such as /srv/debian-12.iso.", Inputs: e.fill(files...)},
		{Title: "Advanced", Folded: true, Inputs: append(e.identityInputs(clockOptions), e.fill(
			input{Name: "cpu", Label: "CPU model", Options: []option{
				{"pair", "features common to all its hosts"}, {"host", "all features of its first host"}, {"x86-64-v2", "x86-64-v2"}, {"x86-64-v3", "x86-64-v3"}, {"x86-64-v4", "x86-64-v4"}}},
			input{Name: "on_panic", Label: "On crash", Options: []option{{string(raftstate.PanicRestart), "restart"}, {string(raftstate.PanicStop), "stop"}, {string(raftstate.PanicKeep), "pause for a memory dump"}}},
			input{Name: "on_poweroff", Label: "On guest-initiated power-off", Options: []option{{string(raftstate.PoweroffStop), "stay off and raise an alarm"}, {string(raftstate.PoweroffRestart), "restart"}}},
			input{Name: "start_after", Label: "Start after these guests", Help: "Comma-separated names"},
		)...)},
	}
}

func (e *editor) hostGroup(s *inventory, importer string) group {
	var hosts []option
	var capacity []string
	for _, h := range s.Hosts {
		if h.Name != importer {
			hosts = append(hosts, option{h.Name, h.Name})
		}
		if h.describe() != "" {
			capacity = append(capacity, h.Name+" "+h.describe()+".")
		}
	}
	inputs := []input{
		{Name: "host", Field: "hosts", Label: "Primary host", Options: hosts, Locked: importer != ""},
		{Name: "copy", Label: "Replica host", Options: orNone(hosts, "none (never protected)")},
		{Name: "mode", Label: "Replication mode", Help: "Lockstep uses CPUs on both hosts. A mirror restarts the guest in a failover",
			Options: []option{{string(raftstate.Checkpoints), "checkpoints"}, {string(raftstate.Lockstep), "lockstep when beneficial"}, {string(raftstate.Mirror), "mirror (disks only)"}}},
	}
	if importer == "" {
		inputs = append(inputs, input{Name: "objective", Field: "unprotected_max_seconds", Label: "Allowed unprotected minutes per month", Kind: "number", Hint: "no limit", Help: "An alarm is raised above it"})
	}
	if len(hosts) > 2 {
		inputs[0].Options = append([]option{{anyHost, "automatic: the cluster chooses both hosts, now and later"}}, hosts...)
	}
	return group{Title: "Protection", Explanation: strings.Join(capacity, " "), Inputs: e.fill(inputs...)}
}

// createRequest reads the form of a new guest.
func (e *editor) createRequest() console.CreateRequest {
	r := console.CreateRequest{Name: e.text("name"), Start: e.text("start") == ticked, Spec: e.spec()}
	e.errs.add("name", names.Guest(r.Name))
	s := &r.Spec
	s.Hosts = []string{e.text("host")}
	switch other := e.text("copy"); {
	case s.Hosts[0] == anyHost:
		s.Hosts, r.Pool = nil, &console.Rule{}
	case other == s.Hosts[0]:
		e.errs.add("copy", errors.New("the replica must be on a different host than the primary"))
	case other != "":
		s.Hosts = append(s.Hosts, other)
	}
	if e.text("objective") != "" {
		seconds, err := parseNumber(e.q, "objective", 60)
		e.errs.add("objective", err)
		r.UnprotectedMaxSeconds = int64(seconds)
	}
	s.CPU = raftstate.CPUSpec{Policy: e.text("cpu"), HyperV: e.text("os") == osWindows}
	s.Mode, s.OnPoweroff = raftstate.OutputMode(e.text("mode")).Stored(), raftstate.PoweroffPolicy(e.text("on_poweroff")).Stored()
	s.Clock, s.OnPanic, s.StartAfter = raftstate.ClockFor(s.Clock, s.CPU.HyperV), raftstate.PanicPolicy(e.text("on_panic")), split(e.text("start_after"))
	s.Screen = s.Screen || s.NeedsScreen()
	e.readBoot(s)
	return r
}

// readBoot reads the media and the kernel.
func (e *editor) readBoot(s *raftstate.Spec) {
	medium := func(list, path string) string {
		medium, err := joinMedium(e.text(list), e.text(path), "")
		if e.errs.add(path, err); medium != "" {
			e.errs.add(path, raftstate.CheckMedium(medium))
		}
		return medium
	}
	first, second := medium("image", "medium"), medium("second_image", "second")
	s.CDROM = raftstate.CDROM{Drive: first+second != "", Medium: first, Second: raftstate.Disc{Medium: second}}.WithDefaultBus(s.NeedsSATA())
	s.Kernel, s.Initrd, s.Cmdline = e.text("kernel"), e.text("initrd"), e.q.Get("cmdline")
	switch firmware := s.Firmware != ""; {
	case firmware && s.Kernel+s.Initrd+s.Cmdline != "":
		e.errs.add("boot", errors.New("BIOS or UEFI does not use the kernel specified below: select kernel boot, or clear the kernel fields"))
	case firmware && len(s.Disks) == 0 && first == "":
		e.errs.add("image", errors.New("nothing to boot from: add a disk or an ISO image"))
	case !firmware && s.Kernel == "":
		e.errs.add("kernel", errors.New("enter the kernel's path on the hosts, such as /srv/vmlinuz"))
	case !firmware && s.Screen:
		e.errs.add("screen", errors.New("a screen requires UEFI or BIOS boot"))
	}
}

// orNone appends an option for none.
func orNone(all []option, none string) []option {
	return append(slices.Clone(all), option{"", cmp.Or(none, "none")})
}

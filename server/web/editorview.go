package web

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// editorPage is what the template "editor" shows.
type editorPage struct {
	Sheet  sheet
	Hidden map[string]string
	// Meanwhile is what others have changed since the form was opened.
	Meanwhile []difference
	// A review has Changes or an Import, with Warnings. Confirm asks for the guest's name.
	Changes  []difference
	Import   *importReview
	Warnings []string
	Confirm  *input
	// Unchanged is true if there was nothing to review.
	Unchanged bool
}

var (
	busOptions   = []option{{string(raftstate.BusVirtio), "virtio"}, {string(raftstate.BusSATA), "SATA"}, {string(raftstate.BusNVMe), "NVMe"}}
	modelOptions = []option{{string(raftstate.NICVirtio), "virtio"}, {string(raftstate.NICE1000), "Intel e1000"}}
	bootOptions  = []option{{bootDisk, "UEFI"}, {bootBIOS, "legacy BIOS"}, {bootKernel, "none (direct kernel boot)"}}
	clockOptions = []option{{"", "default for the operating system"}, {raftstate.ClockUTC, "UTC"}, {raftstate.ClockLocal, "local time"}}
)

// fill gives inputs their values, and the editor's own fields their labels.
func (e *editor) fill(inputs ...input) []input {
	for i, in := range inputs {
		in.Label = cmp.Or(in.Label, fieldLabels[in.Name])
		inputs[i] = in.with(e.q.Get(in.Name))
	}
	return inputs
}

func (e *editor) sizeInputs() []input {
	return e.fill(input{Name: "memory", Field: "memory_bytes", Must: true, Help: "In MiB or GiB"}, input{Name: "cpus", Must: true, Kind: "number"})
}

func (e *editor) firmwareInputs() []input {
	return e.fill(
		input{Name: "screen", Kind: "check", Help: "With keyboard and mouse. Windows and BIOS need it"},
		input{Name: "secure_boot", Field: "trust", Kind: "check", Help: "Requires UEFI"},
		input{Name: "tpm", Kind: "check", Help: "For BitLocker and Windows 11. Needs swtpm on each host, and cannot be removed"})
}

func (e *editor) identityInputs(clocks []option) []input {
	return e.fill(input{Name: "clock", Options: clocks}, input{Name: "uuid", Help: "Empty: derived from the guest's name"}, input{Name: "serial", Help: "Empty: the UUID"})
}

func (e *editor) diskGroup(s *inventory) group {
	g := e.deviceGroup(diskRows, func(i int) []input {
		return []input{
			{Name: "disk", Field: raftstate.DiskField(i, "size_bytes"), Must: true, Hint: "such as 40 GiB"},
			{Name: "storage", Field: raftstate.DiskField(i, "storage"), Options: s.Storage},
			{Name: "bus", Field: raftstate.DiskField(i, "bus"), Options: busOptions},
		}
	})
	g.Explanation = "Disks use space only as the guest writes. Windows has no built-in drivers for virtio."
	return g
}

func (e *editor) nicGroup(s *inventory) group {
	return e.deviceGroup(nicRows, func(i int) []input {
		return []input{
			{Name: "net", Field: raftstate.NetField(i, "bridge"), Options: s.networkOptions()},
			{Name: "vlan", Field: raftstate.NetField(i, "vlan"), Hint: "untagged", Help: "An ID, or trunk for all VLANs"},
			{Name: "mac", Field: raftstate.NetField(i, "mac"), Hint: "generated"},
			{Name: "model", Field: raftstate.NetField(i, "model"), Options: modelOptions},
			{Name: "cable", Options: []option{{linkUp, linkUp}, {linkDown, linkDown}}},
		}
	})
}

func (e *editor) deviceGroup(k *deviceKind, inputs func(row int) []input) group {
	g, rows := group{Title: k.title + "s"}, k.rows(e.q)
	if len(rows) < k.limit {
		g.More = k.name
	}
	for i, r := range rows {
		limits := e.restriction(k, r)
		row := inputRow{Title: k.label(i), Key: rowKey(k, i, r), Note: limits.note, Stays: limits.stays, Inputs: []input{{Name: k.id, Kind: "hidden", Value: r[k.id]}}}
		if n := e.number(k, r); e.existing && n >= 0 {
			row.Title = k.label(n)
		} else if e.existing {
			row.Title = "New " + choiceLabel(k.name)
		}
		for _, in := range inputs(i) {
			in.ID, in.Label, in.Row, in.Locked = numbered(in.Name, i), fieldLabels[in.Name], row.Title, slices.Contains(limits.locked, in.Name)
			row.Inputs = append(row.Inputs, in.with(r[in.Name]))
		}
		g.Rows = append(g.Rows, row)
	}
	return g
}

// show completes a view with the page. failed is the heading if something is wrong.
func (e *editor) show(o *view, p editorPage, failed string) *view {
	if len(e.errs) > 0 {
		o.Heading, o.Tone, o.status = failed, toneWarning, http.StatusBadRequest
		if e.undecided {
			o.Heading = "The request failed"
		}
	}
	e.errs.assignTo(&p.Sheet)
	o.Body = p
	return o
}

// refused notes the API's error.
func (e *editor) refused(err error) {
	e.errs.refused(err)
	e.undecided = !slices.Contains([]console.Code{console.CodeInvalid, console.CodeRefused, console.CodeExists}, asError(err).Code)
}

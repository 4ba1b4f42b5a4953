package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/v2v/devices"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// verdict returns the first line of a review.
func (m *importPlan) verdict() string {
	hardware := fmt.Sprintf("%s disks", m.choice.Bus)
	if len(m.spec.Nets) > 0 {
		hardware += fmt.Sprintf(" and %s NICs", m.choice.Model)
	}
	switch {
	case m.bootErr != nil || m.choice.Outlook == devices.Fails:
		return "The guest would not boot."
	case m.noBootLoader || m.choice.Outlook == devices.Doubtful:
		return "The guest gets " + hardware + ", but may not boot without the steps below."
	case !m.adapted && m.inspects():
		return "The guest should boot, probably with " + hardware + ". Its drivers are checked once the disks are copied."
	}
	return "The guest should boot, with " + hardware + "."
}

// notes returns all notes of the review, without duplicates.
func (m *importPlan) notes() []domain.Left {
	all := append([]domain.Left{}, m.choice.Notes...) // not nil, so that JSON has an empty list
	for i, from := range m.images {
		if here := diskName(i, m.choice.Bus); strings.HasPrefix(from.device, "vd") && from.device != here {
			all = append(all, domain.Left{What: "disk " + from.name + ": device name", Why: "Linux names it /dev/" + here + " in the guest: mount file systems by UUID", Action: true})
		}
	}
	for _, l := range m.remarks {
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	return all
}

// splitNotes separates what the user must do from what is merely different.
func splitNotes(notes []domain.Left) (actions, changes []domain.Left) {
	for _, l := range mergeNotes(notes) {
		if l.Action {
			actions = append(actions, l)
		} else {
			changes = append(changes, l)
		}
	}
	return actions, changes
}

func (m *importPlan) showNotes(w io.Writer, notes []domain.Left) {
	actions, changes := splitNotes(notes)
	fmt.Fprintf(w, "%s\n\n", m.verdict())
	showNoteTable(w, "TO DO", actions)
	showNoteTable(w, "CHANGED OR OMITTED", changes)
}

// diskName returns the Linux device name of a disk, assuming that all of the guest's disks are on one bus.
func diskName(number int, bus raftstate.Bus) string {
	if bus == raftstate.BusNVMe {
		return fmt.Sprintf("nvme%dn1", number)
	}
	if bus == raftstate.BusSATA {
		return "sd" + string(rune('a'+number%26))
	}
	return "vd" + string(rune('a'+number%26))
}

// interfaceName returns the name that systemd gives a guest's NIC. NICs occupy the first PCI slots.
func interfaceName(number int, n raftstate.NetSpec) string {
	if n.SlotNumber != 0 {
		return fmt.Sprintf("ens%d", n.SlotNumber)
	}
	return fmt.Sprintf("enp0s%d", number+1)
}

// show prints the guest's hardware and how it differs from the source VM.
func (m *importPlan) show(w io.Writer, name string) {
	m.showNotes(w, m.notes())
	s := m.spec
	boots := "disk (" + strings.ToUpper(s.Firmware) + ")"
	if s.Trust.SecureBoot || s.Trust.TPM {
		boots += ", with " + s.Trust.Description()
	}
	if s.Kernel != "" {
		boots = "kernel " + s.Kernel
	}
	table(w, [][]string{{"GUEST", "MEMORY", "VCPUS", "BOOTS FROM"}, {name, bytesText(s.MemoryBytes), strconv.Itoa(s.CPUs), boots}})
	if len(s.Disks) > 0 {
		fmt.Fprintln(w)
		rows := [][]string{{"DISK", "SIZE", "IN THE GUEST", "IMAGE"}}
		for i, k := range s.Disks {
			from := m.images[i]
			image := from.source
			switch {
			case image == "":
				image = "none (empty disk)"
			case from.member != "":
				image += ": " + from.member
			}
			rows = append(rows, []string{from.name, bytesText(k.SizeBytes), "/dev/" + diskName(i, k.Bus), image})
		}
		table(w, rows)
	}
	if len(s.Nets) > 0 {
		fmt.Fprintln(w)
		rows := [][]string{{"NIC", "MTU", "IN THE GUEST", "BRIDGE"}}
		for i, n := range s.Nets {
			mtu := ""
			if n.MTU != 0 {
				mtu = strconv.Itoa(n.MTU)
			}
			rows = append(rows, []string{n.MAC, mtu, interfaceName(i, n), n.Network()})
		}
		table(w, rows)
	}
	fmt.Fprintln(w)
}

// showNoteTable prints a table of notes and an empty line, unless there are no notes.
func showNoteTable(w io.Writer, title string, left []domain.Left) {
	if len(left) == 0 {
		return
	}
	rows := [][]string{{title, "EXPLANATION"}}
	for _, l := range left {
		rows = append(rows, []string{l.What, l.Why})
	}
	table(w, rows)
	fmt.Fprintln(w)
}

// mergeNotes combines notes that have the same explanation.
func mergeNotes(left []domain.Left) (out []domain.Left) {
	const width = 60
	subjects := map[string][]string{}
	for _, l := range left {
		if subjects[l.Why] == nil {
			out = append(out, l)
		}
		subjects[l.Why] = append(subjects[l.Why], l.What)
	}
	for i, l := range out {
		all := subjects[l.Why]
		if out[i].What = strings.Join(all, ", "); len(out[i].What) > width && len(all) > 1 {
			out[i].What, out[i].Why = l.What, l.Why+". The same goes for "+strings.Join(all[1:], ", ")
		}
	}
	return out
}

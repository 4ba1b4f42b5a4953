package web

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The hardware editor keeps all its state in the form's values, so any member can take the next request.

// deviceKind describes the rows of disks or NICs. Each column is a form field that occurs once in every row.
type deviceKind struct {
	name, title string
	// id is the hidden column that identifies a row's existing device: a disk's ID or a NIC's MAC address. A new row
	// has none.
	id      string
	columns []string
	limit   int
}

var (
	diskRows    = &deviceKind{"disk", "Disk", "disk_id", []string{"disk", "storage", "bus"}, raftstate.MaxDisks}
	nicRows     = &deviceKind{"network card", "NIC", "net_id", []string{"net", "vlan", "mac", "model", "cable"}, raftstate.MaxNets}
	deviceKinds = []*deviceKind{diskRows, nicRows}

	// machineFields are the editor's other fields.
	machineFields = []string{"memory", "cpus", "boot", "boot_disk", "screen", "secure_boot", "tpm", "follow_firmware", "clock", "uuid", "serial"}

	fieldLabels = map[string]string{
		"memory": "Memory", "cpus": "vCPUs", "boot": "Firmware", "boot_disk": "Boot disk", "screen": "Screen", "secure_boot": "Secure Boot", "tpm": "TPM 2.0",
		"follow_firmware": "Use the host's firmware version", "clock": "Hardware clock", "uuid": "UUID", "serial": "Serial number",
		"disk": "Size", "storage": "Storage", "bus": "Bus", "net": "Network", "vlan": "VLAN", "mac": "MAC address", "model": "Model", "cable": "Link",
	}
)

const (
	bootDisk, bootBIOS, bootKernel = "disk", "bios", "kernel"
	linkUp, linkDown               = "connected", "disconnected"
	ticked                         = "yes"
	// automatic is a bus or model that an import has yet to choose.
	automatic = "automatic"
)

// deviceRow has a device's values by column.
type deviceRow map[string]string

// rows reads at most one row beyond the limit, for the API to refuse.
func (k *deviceKind) rows(q url.Values) (rows []deviceRow) {
	for i := range min(len(q[k.columns[0]]), k.limit+1) {
		r := deviceRow{}
		for _, column := range append([]string{k.id}, k.columns...) {
			if r[column] = ""; i < len(q[column]) {
				r[column] = strings.TrimSpace(q[column][i])
			}
		}
		rows = append(rows, r)
	}
	return rows
}

func (k *deviceKind) set(q url.Values, rows []deviceRow) {
	for _, column := range append([]string{k.id}, k.columns...) {
		q.Del(column)
		for _, r := range rows {
			q.Add(column, r[column])
		}
	}
}

// find returns the index of the row for the same existing device as r, or -1.
func (k *deviceKind) find(rows []deviceRow, r deviceRow) int {
	return slices.IndexFunc(rows, func(o deviceRow) bool { return r[k.id] != "" && o[k.id] == r[k.id] })
}

func (k *deviceKind) label(number int) string { return k.title + " " + strconv.Itoa(number) }

// summary describes a device in one line.
func (k *deviceKind) summary(r deviceRow) string {
	var parts []string
	for _, column := range k.columns {
		if value := r[column]; value != "" && value != linkUp {
			parts = append(parts, map[string]string{"vlan": "VLAN ", "storage": "storage "}[column]+value)
		}
	}
	return strings.Join(parts, ", ")
}

func tick(on bool) string {
	if on {
		return ticked
	}
	return ""
}

// specValues fills the editor with a guest's hardware.
func specValues(s raftstate.Spec) url.Values {
	q := url.Values{
		"memory": {exactSize(s.MemoryBytes)}, "cpus": {strconv.Itoa(s.CPUs)}, "clock": {cmp.Or(s.Clock, raftstate.ClockUTC)}, "uuid": {s.Identity.UUID}, "serial": {s.Identity.Serial},
		"boot":   {map[string]string{"": bootKernel, raftstate.FirmwareUEFI: bootDisk, raftstate.FirmwareBIOS: bootBIOS}[s.Firmware]},
		"screen": {tick(s.Screen)}, "secure_boot": {tick(s.Trust.SecureBoot)}, "tpm": {tick(s.Trust.TPM)}, "follow_firmware": {tick(s.Trust.FollowFirmware)},
	}
	if s.BootDisk != nil {
		q.Set("boot_disk", strconv.Itoa(*s.BootDisk))
	}
	var disks, nics []deviceRow
	for i, d := range s.Disks {
		disks = append(disks, deviceRow{"disk_id": fmt.Sprint(s.DiskID(i)), "disk": exactSize(d.SizeBytes), "storage": d.StorageName(), "bus": string(cmp.Or(d.Bus, raftstate.BusVirtio))})
	}
	for _, n := range s.Nets {
		r := deviceRow{"net_id": n.MAC, "net": n.Bridge, "mac": n.MAC, "model": string(cmp.Or(n.Model, raftstate.NICVirtio)), "cable": linkUp}
		if n.IsTrunk() {
			r["vlan"] = raftstate.TrunkVLAN
		} else if n.VLAN != 0 {
			r["vlan"] = raftstate.FormatVLAN(n.VLAN)
		}
		if n.Pulled {
			r["cable"] = linkDown
		}
		nics = append(nics, r)
	}
	diskRows.set(q, disks)
	nicRows.set(q, nics)
	return q
}

// difference is one line of a review.
type difference struct {
	What, From, To, When string

	kind   *deviceKind // nil for one of machineFields
	field  string      // empty: the device is added or removed
	number int         // of an existing device; a new one counts back from -1, the last row
}

// differences compares two states of the editor.
func differences(old, now url.Values) (all []difference) {
	compare := func(d difference, from, to string) {
		labels := map[string]string{"": "none", ticked: "enabled"}
		if d.field == "boot" {
			labels = map[string]string{bootDisk: "UEFI", bootBIOS: "BIOS"}
		}
		if d.What, d.From, d.To = d.What+fieldLabels[d.field], cmp.Or(labels[from], from), cmp.Or(labels[to], to); from != to {
			all = append(all, d)
		}
	}
	for _, field := range machineFields {
		compare(difference{field: field}, old.Get(field), now.Get(field))
	}
	for _, k := range deviceKinds {
		before, after := k.rows(old), k.rows(now)
		for n, r := range before {
			i := k.find(after, r)
			if i < 0 {
				all = append(all, difference{What: k.label(n), From: k.summary(r), To: "removed", kind: k, number: n})
				continue
			}
			for _, column := range k.columns {
				compare(difference{What: k.label(n) + ": ", kind: k, field: column, number: n}, r[column], after[i][column])
			}
		}
		for i, r := range after {
			if k.find(before, r) < 0 {
				all = append(all, difference{What: "New " + choiceLabel(k.name), From: "none", To: k.summary(r), kind: k, number: i - len(after)})
			}
		}
	}
	return all
}

// rebase applies to current what the user has changed between opened and edited. Edits of devices that are gone are
// dropped.
func rebase(opened, edited, current url.Values) url.Values {
	merged := maps.Clone(current)
	for _, field := range machineFields {
		if edited.Get(field) != opened.Get(field) {
			merged.Set(field, edited.Get(field))
		}
	}
	for _, k := range deviceKinds {
		before, after := k.rows(opened), k.rows(edited)
		var rows []deviceRow
		for _, r := range k.rows(current) {
			was, is := k.find(before, r), k.find(after, r)
			if was >= 0 && is < 0 {
				continue
			}
			for _, column := range k.columns {
				if was >= 0 && after[is][column] != before[was][column] {
					r[column] = after[is][column]
				}
			}
			rows = append(rows, r)
		}
		k.set(merged, append(rows, slices.DeleteFunc(after, func(r deviceRow) bool { return r[k.id] != "" })...))
	}
	return merged
}

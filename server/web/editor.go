package web

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/mac"
	"github.com/pollux-ha/pollux/internal/names"
)

// editor is the hardware form that creates, imports and edits a guest.
type editor struct {
	q    url.Values
	errs fieldErrors
	// base has the devices that rows refer to, and all that the form does not show. It is empty for a new guest.
	base raftstate.Spec
	// restrict returns what cannot be done to a device of base.
	restrict func(k *deviceKind, number int) restriction
	// existing is true if base is a guest, whose devices already have numbers.
	existing bool
	// undecided is true if the request failed in a way that may have changed something.
	undecided bool
}

type restriction struct {
	note   string   // why, or other help
	locked []string // columns
	stays  bool     // it cannot be removed
}

func (e *editor) text(name string) string { return strings.TrimSpace(e.q.Get(name)) }

// number returns the index of a row's device in base, or -1.
func (e *editor) number(k *deviceKind, r deviceRow) int { return k.find(k.rows(specValues(e.base)), r) }

func (e *editor) restriction(k *deviceKind, r deviceRow) restriction {
	if n := e.number(k, r); n >= 0 {
		return e.restrict(k, n)
	}
	return restriction{}
}

// rowKey is the value of a row's Remove button.
func rowKey(k *deviceKind, i int, r deviceRow) string {
	return k.columns[0] + "-" + cmp.Or(r[k.id], "row"+strconv.Itoa(i))
}

// editRows carries out an Add or Remove button, and reports whether one was pressed.
func (e *editor) editRows() bool {
	for _, k := range deviceKinds {
		var rows []deviceRow
		last := deviceRow{}
		for i, r := range k.rows(e.q) {
			if last = r; e.q.Get("remove") != rowKey(k, i, r) || e.restriction(k, r).stays {
				rows = append(rows, r)
			}
		}
		if e.q.Get("more") == k.name && len(rows) < k.limit { // the guest has a driver for the last one
			rows = append(rows, deviceRow{"bus": last["bus"], "storage": last["storage"], "net": last["net"], "model": last["model"]})
		}
		k.set(e.q, rows)
	}
	return e.q.Has("more") || e.q.Has("remove")
}

// size reads a field, unless it still shows the size that the guest has.
func (e *editor) size(id, text string, has, limit uint64) uint64 {
	if has != 0 && text == exactSize(has) {
		return has
	}
	bytes, err := parseSize(text, limit)
	e.errs.add(id, err)
	return bytes
}

// spec is base with the hardware of the form: one device for each row.
func (e *editor) spec() raftstate.Spec {
	s := e.base.Clone()
	s.MemoryBytes = e.size("memory", e.text("memory"), s.MemoryBytes, raftstate.MaxMemoryBytes)
	if s.CPUs, _ = strconv.Atoi(e.text("cpus")); s.CPUs < 1 || s.CPUs > raftstate.MaxCPUs {
		e.errs.add("cpus", fmt.Errorf("a guest must have 1 to %d vCPUs", raftstate.MaxCPUs))
	}
	s.Firmware = map[string]string{bootDisk: raftstate.FirmwareUEFI, bootBIOS: raftstate.FirmwareBIOS}[cmp.Or(e.text("boot"), bootDisk)]
	s.Trust = raftstate.Trust{SecureBoot: e.text("secure_boot") != "", TPM: e.text("tpm") != "", FollowFirmware: e.text("follow_firmware") != ""}
	if s.Firmware != raftstate.FirmwareUEFI && s.Trust != (raftstate.Trust{}) {
		e.errs.add("boot", errors.New("a TPM or Secure Boot requires UEFI"))
	}
	if n, err := strconv.Atoi(e.text("boot_disk")); err == nil {
		s.BootDisk = &n
	}
	s.Screen, s.Clock, s.Identity.UUID, s.Identity.Serial = e.text("screen") != "", e.text("clock"), e.text("uuid"), e.q.Get("serial")
	if s.Identity.UUID != "" {
		e.errs.add("uuid", raftstate.CheckUUID(s.Identity.UUID))
	}
	e.errs.add("serial", raftstate.CheckIdentityText(s.Identity.Serial))
	s.Disks, s.Nets = e.disks(), e.nics()
	return s
}

func (e *editor) disks() (all []raftstate.DiskSpec) {
	for i, r := range diskRows.rows(e.q) {
		var d raftstate.DiskSpec
		if n := e.number(diskRows, r); n >= 0 {
			d = e.base.Disks[n]
		}
		size := e.size(numbered("disk", i), r["disk"], d.SizeBytes, raftstate.MaxDiskBytes)
		if size < d.SizeBytes {
			e.errs.add(numbered("disk", i), fmt.Errorf("a disk cannot shrink: enter at least %s", exactSize(d.SizeBytes)))
		}
		if d.SizeBytes, d.Bus = size, raftstate.Bus(r["bus"]); d.Bus == raftstate.BusVirtio {
			d.Bus = ""
		}
		d.SetStorage(r["storage"])
		all = append(all, d)
	}
	return all
}

// nics also writes generated MAC addresses into the form, so that those of a review are the ones that the guest gets.
func (e *editor) nics() (all []raftstate.NetSpec) {
	rows := nicRows.rows(e.q)
	for i, r := range rows {
		var nic raftstate.NetSpec
		if n := e.number(nicRows, r); n >= 0 {
			nic = e.base.Nets[n]
		}
		if nic.Bridge = r["net"]; nic.Bridge == "" {
			e.errs.add(numbered("net", i), errors.New("select a network, or remove the NIC"))
		}
		var err error
		if r["mac"] = cmp.Or(r["mac"], mac.New().String()); r["mac"] != nic.MAC {
			nic.MAC, err = names.MAC(r["mac"])
			e.errs.add(numbered("mac", i), err)
		}
		nic.VLAN, err = raftstate.ParseVLAN(cmp.Or(r["vlan"], raftstate.NoVLAN))
		nic.Untagged = nic.VLAN == 0 // or the review would show a trunk
		e.errs.add(numbered("vlan", i), err)
		nic.Model, nic.Pulled = raftstate.NICModel(r["model"]).Stored(), r["cable"] == linkDown
		all = append(all, nic)
	}
	nicRows.set(e.q, rows)
	return all
}

// confirms reports whether the user has seen a review of this very request. It returns the token for the review's form.
func (e *editor) confirms(request any) (token string, confirmed bool) {
	text, _ := json.Marshal(request) // it has only strings, numbers and flags
	token = digest(string(text))
	return token, e.q.Get("reviewed") == token && !e.q.Has("remove")
}

// hasAutomatic reports whether a bus or model is left to the import.
func (e *editor) hasAutomatic() bool {
	return slices.Contains(e.q["bus"], automatic) || slices.Contains(e.q["model"], automatic)
}

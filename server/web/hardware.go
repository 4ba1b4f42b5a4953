package web

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// hardwareAction offers the editor on a guest's page and in the search. Its URL has its own handlers.
var hardwareAction = action[*console.Guest]{
	ID: "hardware", Group: hardwareGroup, Title: "Edit hardware", Notice: "Changes the memory, vCPUs, disks, NICs or firmware of %[1]s.",
	keywords: "memory vcpus add remove grow disks size bus nics network bridges vlan mac model firmware screen secure boot tpm clock uuid",
	call:     binding[*console.Guest]{permission: api.SetHardware},
}

var moveDiskAction = action[*console.Guest]{
	ID: "move-disk", Group: hardwareGroup, Title: "Move disk", keywords: "storage datastore", requires: "a stopped guest with a disk",
	Notice:  "Moves a disk of %[1]s to another storage on each of its hosts. The guest cannot start until its data is copied.",
	applies: func(g *console.Guest) bool { return stopped(g) && len(g.Spec.Disks) > 0 },
	Fields: []guestField{
		{Name: "disk", Label: "Disk", Must: true, Options: func(_ *pageRequest, g *console.Guest) (all []option) {
			for i, r := range diskRows.rows(specValues(g.Spec)) {
				all = append(all, option{strconv.Itoa(i), diskRows.label(i) + ": " + diskRows.summary(r)})
			}
			return all
		}},
		{Name: "storage", Label: "Target storage", Must: true, Options: func(v *pageRequest, g *console.Guest) []option { return v.storageOptions(g.Spec.Hosts) }},
	},
	call: bind(api.MoveDisk, func(_ *console.Guest, q *formValues) console.MoveDiskRequest {
		return console.MoveDiskRequest{Disk: int(q.number("disk", 1)), Storage: q.text("storage")}
	}),
}

// guestEditor edits an existing guest. Its form is submitted twice: to review the changes, and to apply them.
type guestEditor struct {
	editor
	guest *console.Guest
	// current is the form without edits, pending changes included.
	current url.Values
	page    editorPage
}

func openGuestEditor(v *pageRequest) (*guestEditor, error) {
	if err := v.require(api.SetHardware); err != nil {
		return nil, err
	}
	g, err := guestActions.find(v)
	if err != nil {
		return nil, err
	}
	e := &guestEditor{guest: g}
	e.editor = editor{errs: fieldErrors{}, base: g.Assignment.Numbered(), restrict: e.limits, existing: true}
	next := g.Assignment.Next()
	next.BootDisk = e.base.BootDisk // requests number the disks as base does
	e.current, e.q = specValues(next), specValues(next)
	e.page.Hidden = map[string]string{revisionField: g.HardwareRevision, openedField: e.current.Encode()}
	return e, nil
}

func (e *guestEditor) limits(k *deviceKind, n int) (r restriction) {
	pending := len(e.base.Nets) - len(e.guest.Assignment.Waiting.AddCards)
	if k == diskRows {
		pending, r.locked = len(e.base.Disks)-len(e.guest.Assignment.Waiting.AddDisks), []string{"storage"}
		r.stays = len(k.rows(e.q)) == 1
		if e.base.Disks[n].ReadOnly {
			r.note, r.locked = "Read-only: its image determines the size.", append(r.locked, "disk")
		}
	}
	if n >= pending {
		r.note, r.locked = "Not attached yet. To change it, remove it and add it again.", k.columns
	}
	return r
}

// bootDiskInput offers the disks of the form, by the numbers that they have in the request.
func (e *guestEditor) bootDiskInput() input {
	in := input{Name: "boot_disk"}
	if e.base.BootDisk == nil {
		in.Options = []option{{"", "the firmware's choice"}}
	}
	rows, added := diskRows.rows(e.q), 0 // new disks follow the last one that is not removed at once
	for _, n := range e.guest.Assignment.Waiting.DropDisks {
		added = max(added, n+1)
	}
	for _, r := range rows {
		n := e.number(diskRows, r)
		if n < 0 {
			n = added
		}
		added = max(added, n+1)
		in.Options = append(in.Options, option{strconv.Itoa(n), diskRows.label(n)})
	}
	return in
}

// viewHardware opens the editor. The URL's query may press one of its buttons.
func viewHardware(v *pageRequest) (*view, error) {
	e, err := openGuestEditor(v)
	if err != nil {
		return nil, err
	}
	for _, button := range []string{"more", "remove"} {
		if value := v.URL.Query().Get(button); value != "" {
			e.q.Set(button, value)
		}
	}
	if e.editRows(); e.q.Has("remove") {
		_, err = e.submit(v)
		e.note(err)
	}
	return e.view(v)
}

func submitHardware(v *pageRequest, q url.Values) (string, *view, error) {
	e, err := openGuestEditor(v)
	if err != nil {
		return "", nil, err
	}
	if !q.Has(openedField) || q.Get(revisionField) != e.guest.HardwareRevision { // its rows may no longer fit the devices
		return outdatedHardware(v, q)
	}
	e.q = q
	if e.editRows(); !q.Has("more") {
		done, err := e.submit(v)
		if isOutdated(err) {
			return outdatedHardware(v, q)
		}
		if e.note(err); done != nil {
			return done.then(e.back(), "The changes were saved, but hot plug is not complete")
		}
	}
	o, err := e.view(v)
	return "", o, err
}

// outdatedHardware refuses a form, and returns it with the user's edits on top of the current hardware.
func outdatedHardware(v *pageRequest, q url.Values) (string, *view, error) {
	e, err := openGuestEditor(v)
	if err != nil {
		return "", nil, err
	}
	if opened, _ := url.ParseQuery(q.Get(openedField)); len(opened) > 0 { // a form of an earlier release has none
		e.q, e.page.Meanwhile = rebase(opened, q, e.current), differences(opened, e.current)
	}
	o, err := e.view(v)
	if err == nil {
		o.Heading, o.Tone, o.status = e.guest.Name+" was changed while you were editing", toneWarning, http.StatusConflict
		o.Lead = "Your changes were not applied. The form now shows the current hardware with your edits. Review them again."
	}
	return "", o, err
}

func (e *guestEditor) note(err error) {
	if err != nil {
		e.refused(err)
	}
}

// submit applies the changes if the user has confirmed their review. Otherwise it prepares that review, and returns nil.
func (e *guestEditor) submit(v *pageRequest) (*warned, error) {
	a, wanted := e.guest.Assignment, e.spec()
	if len(e.errs) > 0 {
		return nil, nil
	}
	changes, h := e.changes(wanted)
	if h.IsZero() {
		e.page.Unchanged = !e.q.Has("remove")
		return nil, nil
	}
	r := console.SetHardwareRequest{Hardware: h, Revision: e.guest.HardwareRevision, Reset: h.Trust != nil || h.Identity != nil}
	token, confirmed := e.confirms(r)
	if len(h.RemoveDisks)+len(h.RemoveCards) > 0 {
		e.page.Confirm = &input{Name: "confirm", Label: "To confirm the removal, type the guest's name: " + e.guest.Name}
		if confirmed && e.text("confirm") != e.guest.Name {
			confirmed, e.page.Confirm.Wrong = false, "The name does not match. Nothing was changed."
		}
	}
	r.DryRun = !confirmed
	after, _ := a.With(a.SplitRemovals(h)) // the API reports a refusal
	var result console.Guest
	if err := v.run(api.SetHardware.Request(e.guest.Name, r), &result); err != nil {
		return nil, atRow(*asError(err), after.Waiting)
	}
	if confirmed && h.ChangesDevices() && len(result.Assignment.Steps()) > 0 {
		return &warned{result.Warnings}, nil
	} else if confirmed {
		return &warned{}, nil
	}
	for i := range changes {
		changes[i].When = takesEffect(changes[i], after)
	}
	e.page.Hidden["reviewed"], e.page.Changes, e.page.Warnings = token, changes, reviewWarnings(result.Warnings, h, after)
	return nil, nil
}

// atRow renumbers the device in an error's field, because the form has no rows for the dropped ones.
func atRow(e console.Error, pending raftstate.Hardware) error {
	dropped := map[string][]int{"nets": pending.DropCards, "disks": pending.DropDisks}
	if path := strings.Split(e.Field, "."); len(path) == 3 && dropped[path[0]] != nil {
		n, _ := strconv.Atoi(path[1])
		before, gone := slices.BinarySearch(dropped[path[0]], n)
		if e.Field = fmt.Sprintf("%s.%d.%s", path[0], n-before, path[2]); gone {
			e.Field = ""
		}
	}
	return &e
}

func (e *guestEditor) back() string {
	return "/guests/" + url.PathEscape(e.guest.Name) + string(hardwareTab)
}

func (e *guestEditor) view(v *pageRequest) (*view, error) {
	s, err := v.inventory(e.base.Hosts...)
	if err != nil {
		return nil, err
	}
	disks := e.diskGroup(s)
	disks.Explanation = "Disks can only grow. To change a disk's storage, stop the guest and use Move disk."
	groups := []group{{Inputs: e.sizeInputs()}, disks, e.nicGroup(s)}
	advanced := group{Title: "Advanced", Folded: true, Inputs: e.identityInputs(clockOptions[1:])}
	if e.base.Firmware == "" {
		e.page.Hidden["boot"] = bootKernel
	} else {
		groups = append(groups, group{Title: "Boot", Inputs: e.fill(input{Name: "boot", Field: "firmware", Options: bootOptions[:2]}, e.bootDiskInput())}, group{Inputs: e.firmwareInputs()})
		advanced.Inputs = append(advanced.Inputs, e.fill(input{Name: "follow_firmware", Kind: "check", Help: "Otherwise a guest with a TPM keeps the version that it has measured"})...)
	}
	e.page.Sheet = sheet{Button: "Review changes", Back: e.back(), Groups: append(groups, advanced)}
	o := &view{Heading: "Edit the hardware of " + e.guest.Name, Lead: "The review shows what applies now, and what at the next start."}
	if !e.guest.Assignment.Waiting.IsZero() {
		o.Lead += " The form includes the changes that are already pending."
	}
	if e.page.Changes != nil {
		o.Heading, o.Lead, e.page.Sheet.Button = "Review the changes to "+e.guest.Name, "Nothing has been changed yet. Further edits are reviewed again.", "Apply"
	}
	return e.show(o, e.page, e.guest.Name+" was not changed"), nil
}

// DiskRow is the key of a disk's row in the editor; empty if its removal is pending.
func (b *guestBody) DiskRow(n int) string {
	if w := b.Assignment.Waiting; slices.Contains(w.RemoveDisks, n) || slices.Contains(w.DropDisks, n) {
		return ""
	}
	return rowKey(diskRows, n, deviceRow{diskRows.id: fmt.Sprint(b.Spec.DiskID(n))})
}

// NICRow is the key of a NIC's row in the editor; empty if its removal is pending.
func (b *guestBody) NICRow(n int) string {
	nics, w := b.Assignment.Numbered().Nets, b.Assignment.Waiting
	if n >= len(nics) || slices.Contains(w.RemoveCards, n) || slices.Contains(w.DropCards, n) {
		return ""
	}
	return rowKey(nicRows, n, deviceRow{nicRows.id: nics[n].MAC})
}

package web

import (
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

// importEditor is the form of a new guest, filled in from an image. It is submitted twice: to review the guest, and to
// import it.
type importEditor struct {
	editor
	// source is the VM in the image. The form carries it along, because reading an image can take minutes.
	source images.ImportPlan
	page   editorPage
}

type importReview struct {
	Verdict          string
	Hardware         []option
	Actions, Changes []string
}

func newImportEditor(source images.ImportPlan, q url.Values) *importEditor {
	e := &importEditor{source: source}
	e.editor = editor{q: q, errs: fieldErrors{}, base: source.Spec, restrict: e.limits}
	text, _ := json.Marshal(images.ImportPlan{Spec: source.Spec, SourceNetworks: source.SourceNetworks, SourceDisks: source.SourceDisks, FirstDisk: source.FirstDisk}) // it came as JSON
	e.page.Hidden = map[string]string{"source": string(text)}
	return e
}

func (e *importEditor) limits(k *deviceKind, n int) (r restriction) {
	if k == diskRows {
		return restriction{note: "From " + sourceOf(e.source, n) + ". It can grow after the import.", locked: []string{"disk"}, stays: true}
	}
	if network := e.sourceNetwork(n); network != "" {
		r.note = "In the source VM: " + network
	}
	return r
}

// sourceOf names a disk as the source VM did.
func sourceOf(plan images.ImportPlan, disk int) string {
	if disk >= len(plan.SourceDisks) {
		return "the image"
	}
	d := plan.SourceDisks[disk]
	if d.File != "" && d.File != d.Name {
		return d.Name + " (" + d.File + ")"
	}
	return d.Name
}

func (e *importEditor) sourceNetwork(nic int) string {
	if nic < len(e.source.SourceNetworks) {
		return e.source.SourceNetworks[nic]
	}
	return ""
}

func describeImage(v *pageRequest, o images.ImportOptions) (source images.ImportPlan, err error) {
	err = v.run(api.ImportImage.Request(v.PathValue("name"), console.ImportImageRequest{ImportOptions: o, Describe: true, DryRun: true}), &source)
	return source, inFormTerms(err)
}

func viewImageImport(v *pageRequest) (*view, error) {
	image, err := findImage(v)
	if err = cmp.Or(v.require(api.ImportImage), err); err != nil {
		return nil, err
	}
	source, err := describeImage(v, images.ImportOptions{})
	if err != nil {
		return nil, err
	}
	s, err := v.inventory()
	if err != nil {
		return nil, err
	}
	e := newImportEditor(source, specValues(source.Spec.StoredVLANs()))
	e.propose(s, image)
	return e.view(v, s), nil
}

var notInNames = regexp.MustCompile(`[^a-z0-9]+`)

// propose completes the source VM. It does not guess which network a NIC of an OVA belongs on, and does not start the
// guest.
func (e *importEditor) propose(s *inventory, image console.Image) {
	q, from := e.q, e.base
	name, _, _ := strings.Cut(strings.ToLower(image.Name), ".")
	q.Set("name", strings.Trim(notInNames.ReplaceAllString(name, "-"), "-"))
	q.Set("screen", ticked)
	q.Set("cpu", from.CPU.Policy)
	q.Set("on_panic", string(from.OnPanic))
	q.Set("on_poweroff", string(from.OnPoweroff))
	if from.CPU.HyperV {
		q.Set("os", osWindows)
	} else {
		q.Set("clock", from.Clock)
	}
	if i := slices.IndexFunc(s.Hosts, func(h hostCapacity) bool { return h.Name != s.Self }); i >= 0 {
		q.Set("copy", s.Hosts[i].Name)
	}
	networks, _ := s.networks()
	for i := range from.Nets {
		if slices.Contains(networks, e.sourceNetwork(i)) {
			q["net"][i] = e.sourceNetwork(i)
		}
	}
	q["bus"], q["model"] = slices.Repeat([]string{automatic}, len(from.Disks)), slices.Repeat([]string{automatic}, len(from.Nets))
	if image.Kind == images.Disk {
		proposal := s.proposal()
		q["memory"], q["cpus"], q["net"] = proposal["memory"], proposal["cpus"], proposal["net"]
	}
}

func submitImageImport(v *pageRequest, q url.Values) (string, *view, error) {
	var source images.ImportPlan
	if json.Unmarshal([]byte(q.Get("source")), &source) != nil { // a form of an earlier release
		o, err := viewImageImport(v)
		return "", o, err
	}
	e := newImportEditor(source, q)
	if !e.editRows() {
		if begun, err := e.submit(v); err != nil {
			e.refused(err)
		} else if begun {
			return "/tasks", nil, nil
		}
	}
	s, err := v.inventory()
	if err != nil {
		return "", nil, err
	}
	return "", e.view(v, s), nil
}

// submit begins the import if the user has confirmed its review, and otherwise prepares that review.
func (e *importEditor) submit(v *pageRequest) (begun bool, err error) {
	drivers := strings.TrimPrefix(e.text("drivers"), images.Prefix)
	if drivers != "" {
		e.q.Set("os", osWindows)
	}
	if e.createRequest(); len(e.errs) > 0 {
		return false, nil
	}
	if err := e.chooseDevices(v, drivers); err != nil {
		return false, err
	}
	guest := e.createRequest()
	r := console.ImportImageRequest{Guest: guest.Name, Start: guest.Start, ImportOptions: images.ImportOptions{Spec: &guest.Spec, VirtioWin: drivers, FirstDisk: e.source.FirstDisk}}
	token, confirmed := e.confirms(r)
	r.DryRun = !confirmed
	var plan console.ImageImport
	if err := v.run(api.ImportImage.Request(v.PathValue("name"), r), &plan); err != nil || confirmed {
		return err == nil, inFormTerms(err)
	}
	e.q.Set("screen", tick(guest.Spec.Screen))
	e.page.Hidden["reviewed"], e.page.Import, e.page.Warnings = token, reviewImport(guest, plan.ImportPlan), plan.Warnings
	return false, nil
}

// chooseDevices replaces automatic buses and models with those that suit the operating system and its drivers.
func (e *importEditor) chooseDevices(v *pageRequest, drivers string) error {
	chosen, windows := e.source, e.text("os") == osWindows
	if e.hasAutomatic() && (drivers != "" || windows != e.base.CPU.HyperV) {
		var err error
		if chosen, err = describeImage(v, images.ImportOptions{Windows: windows, VirtioWin: drivers}); err != nil {
			return err
		}
	}
	for _, column := range []string{"bus", "model"} {
		for i, value := range e.q[column] {
			if value == automatic {
				e.q[column][i] = specValues(chosen.Spec).Get(column)
			}
		}
	}
	return nil
}

func reviewImport(guest console.CreateRequest, plan images.ImportPlan) *importReview {
	s := guest.Spec
	firmware := strings.ToUpper(s.Firmware)
	if s.Trust != (raftstate.Trust{}) {
		firmware += " with " + s.Trust.Description()
	}
	r := &importReview{Verdict: plan.Verdict, Hardware: []option{
		{guest.Name + map[bool]string{true: ", started after the import", false: ", not started"}[guest.Start], "Guest"},
		{strings.Join(s.Hosts, ", ") + " (" + string(cmp.Or(s.Mode, raftstate.Checkpoints)) + ")", "Hosts"},
		{exactSize(s.MemoryBytes) + ", " + count(s.CPUs, "vCPU", "vCPUs") + ", " + firmware, "System"},
	}}
	for _, k := range deviceKinds {
		for i, row := range k.rows(specValues(s)) {
			text := k.summary(row)
			if k == diskRows && i < len(plan.SourceDisks) {
				if text += "; from " + sourceOf(plan, i); plan.SourceDisks[i].DataBytes > 0 {
					text += ", with about " + size(plan.SourceDisks[i].DataBytes) + " of data"
				}
			}
			r.Hardware = append(r.Hardware, option{text, k.label(i)})
		}
	}
	for _, note := range plan.Actions {
		r.Actions = append(r.Actions, flagsAsFields(note))
	}
	for _, note := range plan.Changes {
		r.Changes = append(r.Changes, flagsAsFields(note))
	}
	return r
}

var (
	// flagOrCommand matches a flag with its argument, or else a quoted command, whose flags stay.
	flagOrCommand = regexp.MustCompile("`--([a-z-]+)[^`]*`|`[^`]*`|\\B--([a-z-]+)(?: \\d+=[A-Z]+|=false)?")
	// importFields are the form's equivalents of the flags of `pollux guest import`.
	importFields = map[string]string{
		"mac": "MAC address", "uuid": "UUID", "smbios": "Serial number", "screen": "Screen", "bridge": "Network", "firmware": "Firmware", "memory": "Memory",
		"cdrom": "ISO image", "virtio-win": "Windows drivers", "disk-bus": "Bus", "net-model": "Model", "secure-boot": "Secure Boot", "tpm": "TPM 2.0",
	}
)

// flagsAsFields rewords advice that the importer shares with the command line.
func flagsAsFields(text string) string {
	return flagOrCommand.ReplaceAllStringFunc(text, func(found string) string {
		parts := flagOrCommand.FindStringSubmatch(found)
		switch flag := parts[1] + parts[2]; {
		case flag == "":
			return found
		case found == "`--firmware uefi`":
			return "UEFI"
		case importFields[flag] != "":
			return "the " + importFields[flag] + " field"
		}
		return "`pollux guest import " + textfmt.Shell(strings.Fields(strings.Trim(found, "`"))...) + "`"
	})
}

func inFormTerms(err error) error {
	if err == nil {
		return nil
	}
	e := *asError(err)
	if e.Message = flagsAsFields(e.Message); e.Field == "guest" {
		e.Field = "name"
	}
	return &e
}

func (e *importEditor) view(v *pageRequest, s *inventory) *view {
	image := v.PathValue("name")
	e.q.Set("host", s.Self)
	e.page.Sheet = sheet{Button: "Review", Back: "/import", Groups: e.newGuestGroups(s, s.Self)}
	o := &view{Heading: "Import " + image, Lead: "The disks are converted on " + s.Self + ", where the guest first starts. The image stays in the library."}
	if e.page.Import != nil {
		o.Heading, o.Lead, e.page.Sheet.Button = "Review the import of "+image, "Nothing has been imported yet. Further edits are reviewed again.", "Import"
	}
	return e.show(o, e.page, image+" was not imported")
}

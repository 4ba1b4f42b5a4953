package web

import (
	"crypto/sha256"
	"encoding/json"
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
	"github.com/pollux-ha/pollux/internal/base/names"
	"github.com/pollux-ha/pollux/internal/server/api"
)

// imageImport is the form that imports an image of the library. It is submitted twice: to review the guest, and to create it.
type imageImport struct {
	Sheet sheet
	Plan  *console.ImageImport // nil: there is nothing to review yet
	// Reviewed identifies the request that Plan is for.
	Reviewed string
}

func lookImageImport(v *visit) (*view, error) {
	if err := v.require(api.ImportImage); err != nil {
		return nil, err
	}
	return imageImportView(v, nil, imageImport{}, nil)
}

func takeImageImport(v *visit, q url.Values) (string, *view, error) {
	r, wrong := importRequest(q)
	var b imageImport
	if len(wrong) == 0 {
		text, _ := json.Marshal(r) // it has only strings and numbers
		digest, plan := fmt.Sprintf("%x", sha256.Sum256(text)), &console.ImageImport{}
		r.DryRun = q.Get("reviewed") != digest
		switch err := v.run(api.ImportImage.Request(v.PathValue("name"), r), plan); {
		case err != nil && asError(err).Code == console.CodeExists:
			wrong.put("name", "a guest with this name already exists")
		case err != nil:
			wrong.put("", strings.TrimPrefix(asError(err).Message, "refused: "))
		case !r.DryRun:
			return "/tasks", nil, nil
		default:
			b.Plan, b.Reviewed = plan, digest
		}
	}
	answer, err := imageImportView(v, q, b, wrong)
	return "", answer, err
}

func importRequest(q url.Values) (r console.ImportImageRequest, wrong faults) {
	wrong = faults{}
	text := func(name string) string { return strings.TrimSpace(q.Get(name)) }
	r = console.ImportImageRequest{Guest: text("name"), Replica: text("copy"), Start: q.Get("start") == startNow}
	r.NICModel = pact.NICModel(q.Get("model"))
	r.Windows, r.DiskBus, r.VirtioWin = q.Get("os") == osWindows, pact.Bus(q.Get("bus")), strings.TrimPrefix(q.Get("drivers"), images.Prefix)
	wrong.add("name", names.Guest(r.Guest))
	var err error
	if text("memory") != "" {
		r.MemoryBytes, err = gibibytes(text("memory"), pact.MaxMemoryBytes)
		wrong.add("memory", err)
	}
	if text("cpus") != "" {
		if r.CPUs, err = strconv.Atoi(text("cpus")); err != nil || r.CPUs < 1 || r.CPUs > pact.MaxCPUs {
			wrong.add("cpus", fmt.Errorf("a guest must have 1 to %d vCPUs", pact.MaxCPUs))
		}
	}
	vlans := values(q, "vlan", len(q["net"]))
	for i, net := range q["net"] {
		if net = strings.TrimSpace(net); net != "" {
			wrong.add(numbered("net", i), names.Network(net))
		}
		if vlan := strings.TrimSpace(vlans[i]); vlan != "" && net == "" {
			wrong.add(numbered("net", i), errors.New("select the network that carries the VLAN"))
		} else if vlan != "" {
			_, err := parseVLAN(vlan)
			wrong.add(numbered("vlan", i), err)
			net += "/" + vlan
		}
		r.Networks = append(r.Networks, net)
	}
	for len(r.Networks) > 0 && r.Networks[len(r.Networks)-1] == "" { // so that the rows which the review adds change nothing
		r.Networks = r.Networks[:len(r.Networks)-1]
	}
	return r, wrong
}

// imageImportView shows the form. q is nil before it was first submitted.
func imageImportView(v *visit, q url.Values, b imageImport, wrong faults) (*view, error) {
	image, err := findImage(v)
	if err != nil {
		return nil, err
	}
	s, err := v.site()
	if err != nil {
		return nil, err
	}
	st, _ := v.status() // site has got it
	var replicas []option
	for _, h := range s.Hosts {
		if h.Name != st.Host {
			replicas = append(replicas, option{h.Name, h.Name})
		}
	}
	replicas = orNone(replicas, noCopy)
	bare, fromSource := image.Kind == images.Disk, "Empty: as in the source VM"
	if bare {
		fromSource = ""
	}
	if q == nil {
		proposal := s.proposal()
		q = url.Values{"copy": {replicas[0].Value}, "net": proposal["net"], "start": {startNow}}
		if bare {
			q["memory"], q["cpus"] = proposal["memory"], proposal["cpus"]
		}
	}
	var sources []string
	if b.Plan != nil {
		sources = b.Plan.SourceNetworks
	}
	nets := group{Title: "Network", Told: "A NIC without a network is omitted."}
	rows := values(q, "net", max(1, len(sources)))
	vlans := values(q, "vlan", len(rows))
	for i, net := range rows[:min(len(rows), pact.MaxNets)] {
		in := input{Name: "net", ID: numbered("net", i), Label: fmt.Sprintf("NIC %d network", i), Value: net, Options: s.networkOptions(net)}
		if i < len(sources) && sources[i] != "" {
			in.Help = "In the source VM: " + sources[i]
		}
		vlan := vlanInput(i, vlans[i])
		vlan.Help = "Empty: as in the source VM, or untagged"
		nets.Inputs = append(nets.Inputs, in, vlan)
	}
	b.Sheet = sheet{Button: "Review", Back: "/images", Groups: []group{
		{Inputs: []input{
			{Name: "name", Label: "Guest name", Value: q.Get("name"), Must: true, Help: "Lowercase letters, digits and hyphens"},
			{Name: "memory", Label: "Memory (GiB)", Value: q.Get("memory"), Kind: "number", Must: bare, Help: fromSource},
			{Name: "cpus", Label: "vCPUs", Value: q.Get("cpus"), Kind: "number", Must: bare, Help: fromSource},
			{Name: "copy", Label: "Replica host", Value: q.Get("copy"), Options: replicas},
		}},
		nets,
		{Title: "Boot", Inputs: []input{
			{Name: "os", Label: "Operating system", Value: q.Get("os"), Options: []option{{"", "Linux, or as in the source VM"}, {osWindows, "Windows"}}},
			{Name: "bus", Label: "Disk bus", Value: q.Get("bus"), Options: []option{{"", "Automatic"}, {string(pact.BusVirtio), "virtio"}, {string(pact.BusSATA), "SATA"}, {string(pact.BusNVMe), "NVMe"}}},
			{Name: "model", Label: "NIC model", Value: q.Get("model"), Options: []option{{"", "Automatic"}, {string(pact.NICVirtio), "virtio"}, {string(pact.NICE1000), "Intel e1000"}}},
			{Name: "drivers", Label: "Install Windows drivers from", Value: q.Get("drivers"), Options: s.ISOs, Help: "The virtio-win ISO image"},
			{Name: "start", Label: "Start after the import", Value: q.Get("start"), Kind: "check"},
		}},
	}}
	o := &view{Heading: "Import " + image.Name, Lead: "The disks are converted on " + st.Host + ", where the guest first starts. The image stays in the library."}
	if !slices.Contains(image.Hosts, st.Host) {
		o.Lead, o.Tone = "This member does not have the image. Open the console of "+listed(image.Hosts, "or")+" to import it.", careful
	}
	if b.Plan != nil {
		o.Heading, o.Lead, b.Sheet.Button = "Review the import of "+image.Name, "Nothing has been imported yet. A changed form is reviewed again.", "Import"
	}
	if len(wrong) > 0 {
		o.Heading, o.Tone, o.status = image.Name+" was not imported", careful, http.StatusBadRequest
	}
	wrong.at(&b.Sheet)
	o.Body = b
	return o, nil
}

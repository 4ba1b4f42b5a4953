package web

import (
	"cmp"
	"errors"
	"net/http"
	"slices"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// library is the data of the images page.
type library struct {
	Images               []libraryRow
	MayUpload, MayDelete bool
	// Importing shows only what can be imported, and leads from an upload to its import.
	Importing bool
	// Witness is true if this member stores no images. Hosts are the consoles that accept uploads instead.
	Witness bool
	Hosts   []Member
}

type libraryRow struct {
	console.Image
	Size    string
	Console string // the URL of a host that has the image; empty for this member
}

func (v *pageRequest) images() (all []console.Image, err error) {
	err = v.get("/images", &all) // not cached: uploads bypass the pages, so nothing would invalidate it
	return all, err
}

func viewImages(v *pageRequest) (*view, error) {
	all, err := v.images()
	if err != nil {
		return nil, err
	}
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	isHost := func(name string) bool {
		return slices.ContainsFunc(st.Members, func(m member) bool { return m.Name == name && m.Role == "host" })
	}
	b := library{MayUpload: v.who.can(api.UploadImage), MayDelete: v.who.can(api.DeleteImage), Witness: !isHost(st.Host)}
	b.Hosts = slices.DeleteFunc(slices.Clone(v.web.members()), func(m Member) bool { return !isHost(m.Name) })
	for _, i := range all {
		row := libraryRow{Image: i, Size: size(uint64(i.SizeBytes))}
		if n := slices.IndexFunc(b.Hosts, func(m Member) bool { return slices.Contains(i.Hosts, m.Name) }); n >= 0 && !slices.Contains(i.Hosts, st.Host) {
			row.Console = b.Hosts[n].URL
		}
		b.Images = append(b.Images, row)
	}
	return &view{Heading: capital(countOrNo(len(all), "image", "images")), Lead: "The cluster copies an ISO image to the hosts that need it. An OVA or a disk image stays on one host, where it is imported.", Body: b}, nil
}

// viewImport is the first step of an import: choose an image, or upload one.
func viewImport(v *pageRequest) (*view, error) {
	o, err := viewImages(v)
	if err = cmp.Or(v.require(api.ImportImage), err); err != nil {
		return nil, err
	}
	b := o.Body.(library)
	b.Importing, b.Images = true, slices.DeleteFunc(b.Images, func(r libraryRow) bool { return r.Kind == images.ISO })
	return &view{Heading: "Import a guest", Lead: "Shut down the source VM and export it. Then upload the OVA, the OVF with its disks, or a disk image.", Body: b}, nil
}

// keepAlive is posted during an upload. Like any POST, it renews the session.
func keepAlive(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusNoContent) }

var imageActions = actionSet[console.Image]{
	noun: "image", page: "/images/", after: "/images", listed: true,
	name:         func(i console.Image) string { return i.Name },
	formatNotice: func(notice string, _ console.Image) string { return notice },
	find:         findImage,
	actions: []action[console.Image]{
		{ID: "delete", Title: "Delete", Notice: "Deletes the image from the library and from all hosts.", gone: true, checked: true,
			call: bind(api.DeleteImage, func(i console.Image, _ *formValues) console.DeleteImageRequest {
				return console.DeleteImageRequest{Confirm: i.Name}
			})},
	},
}

func findImage(v *pageRequest) (console.Image, error) {
	all, err := v.images()
	if i := slices.IndexFunc(all, func(i console.Image) bool { return i.Name == v.PathValue("name") }); i >= 0 {
		return all[i], nil
	}
	return console.Image{}, cmp.Or[error](err, &console.Error{Code: codeNoPage})
}

// isoOptions are the library's ISO images as media, after an option for none.
func (v *pageRequest) isoOptions() []option {
	options := []option{{"", "none"}}
	all, _ := v.images() // a form still takes a path
	for _, i := range all {
		if i.Kind == images.ISO {
			options = append(options, option{i.Medium(), i.Name + " (" + size(uint64(i.SizeBytes)) + ")"})
		}
	}
	return options
}

// joinMedium reads a form's two fields for a medium. A path replaces the selection unless both are new.
func joinMedium(selected, path, before string) (string, error) {
	if path != "" && selected != "" && selected != before {
		return "", errors.New("select an ISO image or enter a path, but not both")
	}
	return cmp.Or(path, selected), nil
}

// mediumFields are the fields for one of a guest's CD-ROM drives.
func mediumFields(drive int) []guestField {
	now := func(g *console.Guest) string { return mediumOf(g, drive) }
	options := func(v *pageRequest, g *console.Guest) []option {
		all := v.isoOptions()
		if !slices.ContainsFunc(all, func(o option) bool { return o.Value == now(g) }) {
			all = append(all, option{now(g), now(g)})
		}
		return all
	}
	return []guestField{
		{Name: "image", Label: "ISO image", Help: "Select none to eject", Options: options, Now: now},
		{Name: "medium", Label: "Or a path, the same on both hosts"},
	}
}

func mediumOf(g *console.Guest, drive int) string {
	if drive > 0 {
		return g.Spec.CDROM.Second.Medium
	}
	return g.Spec.CDROM.Medium
}

package diskimage

import (
	"fmt"
	"slices"
	"strings"
)

// Format is the name of an image format, as people say it.
type Format string

const (
	Raw       Format = "raw"
	QCOW2     Format = "qcow2"
	VMDK      Format = "vmdk"
	VHD       Format = "vhd"
	VHDX      Format = "vhdx"
	VDI       Format = "vdi"
	QCOW      Format = "qcow" // the first version; for reading only, as all that follow
	QED       Format = "qed"
	Parallels Format = "parallels"
	OVA       Format = "ova" // an archive of an OVF description and its disks
)

// drivers are qemu-img's names.
var drivers = map[Format]string{Raw: "raw", QCOW2: "qcow2", VMDK: "vmdk", VHD: "vpc", VHDX: "vhdx", VDI: "vdi",
	QCOW: "qcow", QED: "qed", Parallels: "parallels"}

var writable = []Format{QCOW2, Raw, VDI, VHD, VHDX, VMDK}

// Formats lists what can be written, for help texts.
func Formats() []string { return names(writable) }

// Readable lists what can be read, for help texts.
func Readable() []string { return append(Formats(), names([]Format{QCOW, QED, Parallels, OVA})...) }

func names(formats []Format) []string {
	out := make([]string, len(formats))
	for i, f := range formats {
		out[i] = string(f)
	}
	return out
}

// ParseFormat reads a format's name. Empty stays empty: it is to be found out.
func ParseFormat(s string) (Format, error) {
	f := Format(strings.ToLower(s))
	if f == "vpc" {
		f = VHD
	}
	if _, ok := drivers[f]; ok || f == "" || f == OVA {
		return f, nil
	}
	return "", fmt.Errorf("unknown image format %q; supported formats: %s", s, strings.Join(Readable(), ", "))
}

func (f Format) writable() bool { return slices.Contains(writable, f) }

package diskimage

import (
	"fmt"
	"slices"
	"strings"
)

// Format is the common name of an image format.
type Format string

const (
	Raw       Format = "raw"
	QCOW2     Format = "qcow2"
	VMDK      Format = "vmdk"
	VHD       Format = "vhd"
	VHDX      Format = "vhdx"
	VDI       Format = "vdi"
	QCOW      Format = "qcow" // version 1; this and the following formats are read-only
	QED       Format = "qed"
	Parallels Format = "parallels"
	OVA       Format = "ova"           // an archive of an OVF descriptor and its disks
	Backup    Format = "pollux-backup" // the index of a packed backup; recognized by its name
)

// drivers maps formats to qemu-img's driver names.
var drivers = map[Format]string{Raw: "raw", QCOW2: "qcow2", VMDK: "vmdk", VHD: "vpc", VHDX: "vhdx", VDI: "vdi",
	QCOW: "qcow", QED: "qed", Parallels: "parallels"}

var writable = []Format{QCOW2, Raw, VDI, VHD, VHDX, VMDK}

// Formats lists the writable formats, for help texts.
func Formats() []string { return names(writable) }

// Readable lists the readable formats, for help texts.
func Readable() []string { return append(Formats(), names([]Format{QCOW, QED, Parallels, OVA})...) }

func names(formats []Format) []string {
	out := make([]string, len(formats))
	for i, f := range formats {
		out[i] = string(f)
	}
	return out
}

// ParseFormat parses a format name. An empty name gives the empty Format, which requests detection.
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

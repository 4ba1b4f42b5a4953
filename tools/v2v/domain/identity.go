package domain

import (
	"encoding/base64"
	"encoding/hex"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// setSMBIOS records a nonempty SMBIOS string under its name in `pollux guest create --smbios`.
func (d *Domain) setSMBIOS(name, text string) {
	if text == "" {
		return
	}
	if d.SMBIOS == nil {
		d.SMBIOS = map[string]string{}
	}
	d.SMBIOS[name] = text
}

// libvirtTexts maps sysinfo entries to --smbios names, by parent element.
var libvirtTexts = map[string]map[string]string{
	"bios":      {"vendor": "bios-vendor", "version": "bios-version", "date": "bios-date"},
	"system":    {"manufacturer": "manufacturer", "product": "product", "version": "version", "serial": "serial", "sku": "sku", "family": "family"},
	"baseBoard": {"manufacturer": "board-manufacturer", "product": "board-product", "version": "board-version", "serial": "board-serial", "asset": "board-asset"},
	"chassis":   {"manufacturer": "chassis-manufacturer", "version": "chassis-version", "serial": "chassis-serial", "asset": "chassis-asset", "sku": "chassis-sku"},
}

// libvirtIdentity reads the VM's UUID and SMBIOS strings. A sysinfo element applies only if the os element selects it.
func (d *Domain) libvirtIdentity(root *element) {
	d.UUID = root.child("uuid").text()
	mode := root.child("os").child("smbios").attr("mode")
	if mode == "host" {
		d.notef(`<smbios mode="host">`, "the source VM saw its host's manufacturer and serial number: if software is licensed to them, set them with --smbios")
	}
	for _, info := range root.all("sysinfo") {
		switch {
		case info.attr("type") != "smbios":
			info.visited = false
			continue
		case mode != "sysinfo":
			info.ignore() // the guest never saw it
			continue
		}
		for _, part := range slices.Sorted(maps.Keys(libvirtTexts)) {
			for _, e := range info.child(part).all("entry") {
				name := e.attr("name")
				known, ok := libvirtTexts[part][name]
				if !ok && name != "uuid" { // libvirt requires it to equal the VM's UUID
					d.notef("<sysinfo>: <"+part+">: "+name, "%s", unknown)
				}
				d.setSMBIOS(known, e.text())
			}
		}
	}
	delete(d.SMBIOS, "")
}

var vmxUUID = regexp.MustCompile(`^([0-9A-Fa-f]{2}[ -]?){16}$`)

// firstLittleEndian is the first VMware hardware version with SMBIOS 2.7 tables, from which on software byte-swaps the
// first fields of the UUID.
const firstLittleEndian = 13

// vmxIdentity reads the VM's UUID, which VMware writes in the byte order of the SMBIOS table. Windows has always read
// it in the order of the current specification, while Linux follows the table's version.
func (d *Domain) vmxIdentity(id string, hardware int, windows bool) {
	if id == "" {
		return
	}
	b, err := hex.DecodeString(strings.NewReplacer(" ", "", "-", "").Replace(id))
	if err != nil || !vmxUUID.MatchString(id) {
		d.notef("uuid.bios "+id, "invalid UUID: a new one is generated")
		return
	}
	d.setSMBIOS("serial", "VMware-"+id)
	if windows || hardware >= firstLittleEndian {
		slices.Reverse(b[:4])
		slices.Reverse(b[4:6])
		slices.Reverse(b[6:8])
	}
	text := hex.EncodeToString(b)
	d.UUID = strings.Join([]string{text[:8], text[8:12], text[12:16], text[16:20], text[20:]}, "-")
}

// proxmoxIdentity reads smbios1, a list of keys and values that may be base64-encoded.
func (d *Domain) proxmoxIdentity(text string) {
	_, o := options(text)
	d.UUID = o["uuid"]
	encoded, _ := strconv.ParseBool(o["base64"])
	for _, name := range []string{"manufacturer", "product", "version", "serial", "sku", "family"} {
		value := o[name]
		if encoded {
			b, err := base64.StdEncoding.DecodeString(value)
			if err != nil {
				d.notef("smbios1: "+name+"="+value, "declared as base64, but not valid base64")
				continue
			}
			value = string(b)
		}
		d.setSMBIOS(name, value)
	}
}

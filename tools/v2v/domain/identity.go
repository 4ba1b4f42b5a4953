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

// says notes a text that the machine says of itself, by its name in `pollux guest create --smbios`.
func (d *Domain) says(name, text string) {
	if text == "" {
		return
	}
	if d.SMBIOS == nil {
		d.SMBIOS = map[string]string{}
	}
	d.SMBIOS[name] = text
}

// libvirtTexts are the names of a sysinfo's entries, by the element that they stand in.
var libvirtTexts = map[string]map[string]string{
	"bios":      {"vendor": "bios-vendor", "version": "bios-version", "date": "bios-date"},
	"system":    {"manufacturer": "manufacturer", "product": "product", "version": "version", "serial": "serial", "sku": "sku", "family": "family"},
	"baseBoard": {"manufacturer": "board-manufacturer", "product": "board-product", "version": "board-version", "serial": "board-serial", "asset": "board-asset"},
	"chassis":   {"manufacturer": "chassis-manufacturer", "version": "chassis-version", "serial": "chassis-serial", "asset": "chassis-asset", "sku": "chassis-sku"},
}

// libvirtIdentity reads what the machine says of itself. A sysinfo counts only where the os element says so.
func (d *Domain) libvirtIdentity(root *element) {
	d.UUID = root.child("uuid").text()
	mode := root.child("os").child("smbios").attr("mode")
	if mode == "host" {
		d.leave(`<smbios mode="host">`, "the source VM saw its host's manufacturer and serial number: if software is licensed to them, set them with --smbios")
	}
	for _, info := range root.all("sysinfo") {
		switch {
		case info.attr("type") != "smbios":
			info.asked = false
			continue
		case mode != "sysinfo":
			info.pass() // the guest has not seen it
			continue
		}
		for _, part := range slices.Sorted(maps.Keys(libvirtTexts)) {
			for _, e := range info.child(part).all("entry") {
				name := e.attr("name")
				known, ok := libvirtTexts[part][name]
				if !ok && name != "uuid" { // which is the machine's, or libvirt refuses it
					d.leave("<sysinfo>: <"+part+">: "+name, "%s", unknown)
				}
				d.says(known, e.text())
			}
		}
	}
	delete(d.SMBIOS, "")
}

var vmxUUID = regexp.MustCompile(`^([0-9A-Fa-f]{2}[ -]?){16}$`)

// firstLittleEndian is the virtual hardware of VMware's whose tables are of version 2.7: since then software swaps the first fields of the UUID.
const firstLittleEndian = 13

// vmxIdentity reads the machine's UUID. VMware writes it down as its bytes lie in the tables. Windows has always read them in the order of today's
// specification; Linux goes by the version of the tables.
func (d *Domain) vmxIdentity(id string, hardware int, windows bool) {
	if id == "" {
		return
	}
	b, err := hex.DecodeString(strings.NewReplacer(" ", "", "-", "").Replace(id))
	if err != nil || !vmxUUID.MatchString(id) {
		d.leave("uuid.bios "+id, "invalid UUID: a new one is generated")
		return
	}
	d.says("serial", "VMware-"+id)
	if windows || hardware >= firstLittleEndian {
		slices.Reverse(b[:4])
		slices.Reverse(b[4:6])
		slices.Reverse(b[6:8])
	}
	text := hex.EncodeToString(b)
	d.UUID = strings.Join([]string{text[:8], text[8:12], text[12:16], text[16:20], text[20:]}, "-")
}

// proxmoxIdentity reads smbios1: keys and values, which may be in base64.
func (d *Domain) proxmoxIdentity(text string) {
	_, o := options(text)
	d.UUID = o["uuid"]
	coded, _ := strconv.ParseBool(o["base64"])
	for _, name := range []string{"manufacturer", "product", "version", "serial", "sku", "family"} {
		value := o[name]
		if coded {
			b, err := base64.StdEncoding.DecodeString(value)
			if err != nil {
				d.leave("smbios1: "+name+"="+value, "declared as base64, but not valid base64")
				continue
			}
			value = string(b)
		}
		d.says(name, value)
	}
}

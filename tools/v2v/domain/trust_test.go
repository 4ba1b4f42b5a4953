package domain

import (
	"slices"
	"strings"
	"testing"
)

// A VM keeps its Secure Boot, and does not get it merely because its firmware supports it. The import reports that its
// TPM is a new one.
func TestSecureBootAndTPM(t *testing.T) {
	libvirt := func(os, devices string) string {
		return `<domain type="kvm"><name>m</name><memory unit="GiB">1</memory><os firmware="efi"><type>hvm</type>` + os + `</os><devices>` + devices + `</devices></domain>`
	}
	features := func(keys string) string {
		return `<firmware><feature enabled="` + keys + `" name="enrolled-keys"/><feature enabled="yes" name="secure-boot"/></firmware>`
	}
	const loader, proxmox = `<loader secure="yes" type="pflash">/usr/share/OVMF/OVMF_CODE_4M.secboot.fd</loader>`, "bios: ovmf\nmemory: 1024\ncores: 1\nefidisk0: local:vm-1-disk-0,efitype=4m"
	ovf := func(more string) string {
		return `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1"><VirtualSystem id="m"><VirtualHardwareSection>` +
			`<Item><ResourceType>4</ResourceType><AllocationUnits>byte * 2^20</AllocationUnits><VirtualQuantity>1024</VirtualQuantity></Item>` +
			`<Item><ResourceType>3</ResourceType><VirtualQuantity>1</VirtualQuantity></Item><Config key="firmware" value="efi"/>` + more + `</VirtualHardwareSection></VirtualSystem></Envelope>`
	}
	for _, c := range []struct {
		text        string
		secure, tpm bool
	}{
		{libvirt("", ""), false, false},
		{libvirt(features("yes"), `<tpm model="tpm-crb"><backend type="emulator" version="2.0"/></tpm>`), true, true},
		{libvirt(features("no")+loader, ""), false, false},
		{libvirt(loader, ""), true, false},
		{libvirt(loader+`<nvram template="/usr/share/OVMF/OVMF_VARS_4M.fd"/>`, ""), false, false},
		{libvirt(`<nvram template="/usr/share/OVMF/OVMF_VARS_4M.ms.fd"/>`, ""), true, false},
		{proxmox + "\n", false, false},
		{proxmox + ",pre-enrolled-keys=1\ntpmstate0: local:vm-1-disk-1,version=v2.0\n", true, true},
		{string(read(t, "dictation.vmx")) + "vtpm.present = \"TRUE\"\n", true, true},
		{ovf(`<Config key="bootOptions.efiSecureBootEnabled" value="false"/>`), false, false},
		{ovf(`<Config key="bootOptions.efiSecureBootEnabled" value="true"/><Item><ResourceType>1</ResourceType><ResourceSubType>vmware.vtpm</ResourceSubType></Item>`), true, true},
	} {
		d := parse(t, c.text)
		reported := slices.ContainsFunc(d.Left, func(l Left) bool { return strings.Contains(l.Why, "new, empty TPM") })
		if d.SecureBoot != c.secure || d.TPM != c.tpm || reported != c.tpm {
			t.Errorf("Secure Boot %v, TPM %v, reported %v of\n%s", d.SecureBoot, d.TPM, reported, c.text)
		}
	}
}

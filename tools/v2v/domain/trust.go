package domain

import (
	"path"
	"strings"
)

// libvirtSecureBoot sets SecureBoot from the os element. Firmware that supports Secure Boot enforces it only with
// enrolled keys, so a VM without them may well run an unsigned system.
func (d *Domain) libvirtSecureBoot(os *element) {
	features := map[string]string{}
	for _, f := range os.child("firmware").all("feature") {
		features[f.attr("name")] = f.attr("enabled")
	}
	capable := os.child("loader").attr("secure") == "yes" || features["secure-boot"] == "yes"
	switch keys, template := features["enrolled-keys"], path.Base(os.child("nvram").attr("template")); {
	case keys != "":
		d.SecureBoot = keys == "yes"
	case template != ".": // Debian's and Red Hat's names for variable stores with Microsoft's keys
		d.SecureBoot = strings.Contains(template, ".ms.") || strings.Contains(template, ".secboot.")
	default:
		d.SecureBoot = capable
	}
}

// newTPM records that the VM has a TPM, which the definition calls name.
func (d *Domain) newTPM(name string) {
	d.TPM = true
	d.note(Left{What: name, Why: "the guest gets a new, empty TPM: suspend BitLocker before migrating, or have the recovery key ready", TPM: true})
}

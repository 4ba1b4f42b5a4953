package domain

import (
	"path"
	"strings"
)

// libvirtSecureBoot reads the os element. A firmware that can do Secure Boot does so only with keys, and a machine without them may well boot
// a system that nobody has signed.
func (d *Domain) libvirtSecureBoot(os *element) {
	features := map[string]string{}
	for _, f := range os.child("firmware").all("feature") {
		features[f.attr("name")] = f.attr("enabled")
	}
	able := os.child("loader").attr("secure") == "yes" || features["secure-boot"] == "yes"
	switch keys, template := features["enrolled-keys"], path.Base(os.child("nvram").attr("template")); {
	case keys != "":
		d.SecureBoot = keys == "yes"
	case template != ".": // as Debian and Red Hat name the variables with Microsoft's keys
		d.SecureBoot = strings.Contains(template, ".ms.") || strings.Contains(template, ".secboot.")
	default:
		d.SecureBoot = able
	}
}

// newTPM notes that the machine has a TPM, which the description calls so.
func (d *Domain) newTPM(name string) {
	d.TPM = true
	d.note(Left{What: name, Why: "the guest gets a new, empty TPM: suspend BitLocker before migrating, or have the recovery key ready", TPM: true})
}

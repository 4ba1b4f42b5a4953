package web

import (
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/server/api"
)

const (
	trustOn, trustOff             = "on", "off"
	keepsFirmware, followFirmware = "what its TPM has measured", "that of its host"
)

// trustOrder switches Secure Boot on or off, and adds a TPM.
var trustOrder = order[*console.Guest]{
	ID: "trust", requires: "UEFI firmware", Group: hardwareGroup, Title: "Secure Boot and TPM",
	Notice: "Takes effect after the next stop of %[1]s. Suspend BitLocker first, or it will prompt for the recovery key. A TPM cannot be removed.",
	fits:   func(g *console.Guest) bool { return g.Spec.Firmware == pact.FirmwareUEFI },
	Fields: []guestField{
		trustField("secure_boot", "Secure Boot", trustOff, trustOn, func(t pact.Trust) bool { return t.SecureBoot }),
		trustField("tpm", "TPM", trustOff, trustOn, func(t pact.Trust) bool { return t.TPM }),
		trustField("firmware", "Firmware (with a TPM)", keepsFirmware, followFirmware, func(t pact.Trust) bool { return t.FollowFirmware }),
	},
	call: bind(api.SetHardware, func(_ *console.Guest, q *formValues) console.SetHardwareRequest {
		return console.SetHardwareRequest{Hardware: pact.Hardware{Trust: &pact.Trust{
			SecureBoot: q.Get("secure_boot") == trustOn, TPM: q.Get("tpm") == trustOn, FollowFirmware: q.Get("firmware") == followFirmware}}}
	}),
}

// trustField shows what the guest has, or gets with its next stop.
func trustField(name, label, no, yes string, is func(pact.Trust) bool) guestField {
	return guestField{Name: name, Label: label, Choices: []string{no, yes}, Now: func(g *console.Guest) string {
		t := g.Spec.Trust
		if waits := g.Assignment.Waiting.Trust; waits != nil {
			t = *waits
		}
		if is(t) {
			return yes
		}
		return no
	}}
}
